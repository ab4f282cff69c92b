version: 1
name: mesh
kind: process
members: {count: 2, name: "node-${index}"}
command: ["${binary.mesh}x"]
binaries:
  mesh: {path: out/mesh, build: [make, "${var.x}"]}
clients:
  - {name: node-1, command: [load, "${binary.mesh}"], ports: {metrics: 9100}, metrics: "${member.host}:${member.port.http}"}
