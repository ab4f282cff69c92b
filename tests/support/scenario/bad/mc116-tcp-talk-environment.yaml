version: 1
name: lab
kind: process
members: {count: 3, name: "node-${index}"}
ports: [main]
command: [meshd]
roles:
  a: {tcp: {address: "${member.host}:${member.port.main}", send: "WHO ${member.nmae}\r\n", expect: "I am ${member.name}", until: "${var.end}"}}
  c: {http: {url: "http://${member.host}:${member.port.main}/", path: leader, equals: "${member.nmae}"}}
