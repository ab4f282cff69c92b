version: 1
name: mesh
kind: process
members: [{name: a, command: [nice, "${binary.mesh}"]}, {name: b, command: ["${binary.msh}"]}]
binaries:
  mesh: {path: "${member.dir}/mesh", build: [make]}
