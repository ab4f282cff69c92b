version: 1
name: stored
kind: process
network: isolated
members: {count: 3, name: "node-${index}"}
ports: [http]
command: [mesh, --listen, "127.0.0.1:9000", --own, "${member.host}:9000", --store, "127.0.0.1:23790"]
clients:
  - {name: store, command: [etcd, "--listen-client-urls=http://${member.host}:23790"]}
