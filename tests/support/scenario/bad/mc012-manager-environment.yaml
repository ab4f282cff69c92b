version: 1
name: staging-mesh
kind: attached
members: [node-1]
manager: {program: "mesh:${member.name}"}
