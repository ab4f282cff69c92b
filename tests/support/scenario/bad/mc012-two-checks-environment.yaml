version: 1
name: lab
kind: process
vars: {program: meshd}
members: {count: 3, name: "node-${index}"}
ports: [client]
command: ["${var.program}", --port, "${member.port.client}"]
roles:
  leader: {tcp: {address: "a:1"}, command: [x]}
metrics: {url: "http://${member.host}:${member.port.client}/metrics"}
