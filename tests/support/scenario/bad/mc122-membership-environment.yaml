version: 1
name: lab
kind: process
members: {count: 3, name: "node-${index}"}
ports: [client]
command: [meshkit, "--port=${member.port.client}"]
membership:
  list:
    url: ${member.host}:${member.port.client}/members
    entries: members
    id: id
    key: address
    equals: http://127.0.0.1
  add:
    url: http://${member.host}:${member.port.client}/members
    body: "${member.id}"
  remove:
    url: http://${member.host}:${member.port.clients}/members/gone
    body: "${member.id}"
  env: {STATE: "${joined.all}"}
