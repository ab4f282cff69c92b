version: 1
name: lab
kind: process
members: [node-1, node-2]
command: [sleep, "300"]
disk: 1mb
