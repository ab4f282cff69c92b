version: 1
name: lab
kind: process
members: {count: 3, name: "node-${index}"}
ports: [main]
command: [meshd]
ready: {tcp: {address: "${member.host}:${member.port.main}", send: "PING\r\n"}}
roles:
  a: {tcp: {address: "${member.host}:${member.port.main}", expect: ""}}
  b: {tcp: {address: "${member.host}:${member.port.main}", until: "+PONG"}}
  c: {http: {url: "http://${member.host}:${member.port.main}/", path: leader, equals: "${member.nmae}"}}
