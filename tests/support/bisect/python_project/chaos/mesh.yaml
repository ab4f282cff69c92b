version: 1
name: server
kind: process
members: {count: 1, name: "node-${index}"}
ports: [main]
command: [python3, "${binary.app}/server.py", "${member.port.main}", "${member.dir}"]
ready: {tcp: {address: "${member.host}:${member.port.main}"}, within: 20s}
binaries:
  app: {path: ../app, native: any}
