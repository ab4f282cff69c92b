version: 1
name: lab
kind: process
members: [a]
command: [meshd]
secrets: {TOKEN: {env: A, file: b}, OTHER: {}}
