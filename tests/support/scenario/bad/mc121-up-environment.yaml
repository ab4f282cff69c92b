version: 1
name: lab
kind: process
vars: {program: meshd}
members: {count: 3, name: "node-${index}"}
ports: [client]
command: ["${var.program}", --port, "${member.port.client}"]
logs: ["../../etc/passwd"]
roles:
  leader: {http: {url: "http://${member.host}:${member.port.client}/", path: role, equals: leader}}
metrics: {url: "http://${member.host}:${member.port.client}/metrics"}
