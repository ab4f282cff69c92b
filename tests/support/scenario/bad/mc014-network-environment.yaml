version: 1
name: mesh
kind: process
network: {mtu: 100, backend: magic}
members: [node-1]
command: [meshd]
