version: 1
name: one
kind: process
members: [one]
ports: [client]
command: [meshd]
roles:
  leader: {tcp: {address: "${member.host}:${member.port.client}", send: 'a\x0', expect: 'yes', binary: true}}
