version: 1
name: mesh
kind: process
members: {count: 3, name: "node-${index}"}
command: [mesh-node, --port, "${member.port.client}"]
ports: [client]
