version: 1
name: lab
kind: process
members: [node-1]
command: [sleep, "300"]
disk: 64
