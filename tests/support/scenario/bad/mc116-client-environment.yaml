version: 1
name: lab
kind: process
members: {count: 3, name: "node-${index}"}
ports: [client]
command: [meshd, "--store=${client.stor.host}", "--port=${client.store.port.sqll}"]
clients:
  - {name: store, command: [stored, "${client.store.port.sql}"], ports: [sql]}
