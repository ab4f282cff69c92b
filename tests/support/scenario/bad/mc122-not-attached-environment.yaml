version: 1
name: lab
kind: process
members: [{name: a, host: 10.0.0.1}]
ports: {client: 2379}
command: [meshd, "${member.port.client}"]
host: here
lever_timeout: 3s
observe: {up: {tcp: {address: "${member.host}:1"}}}
levers: {start: {do: [x]}}
