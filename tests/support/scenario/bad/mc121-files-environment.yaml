version: 1
name: lab
kind: process
members:
  - {name: first, ports: [main], command: [meshd], files: {../mesh.conf: "x"}}
  - {name: second, command: [meshd, "${member.port.main}"]}
files: {/etc/mesh.conf: "listen ${member.port.nowhere}\n"}
joined:
  seed: {item: "${member.host}:${member.port.main}", of: [frist]}
  all: {item: "${member.port.main}"}
