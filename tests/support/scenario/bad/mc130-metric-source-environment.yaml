version: 1
name: lab
kind: process
members: [a]
command: [meshd]
metrics:
  every: 1s
  prometheus:
    url: http://me:hunter2@prom:9090/${member.name}
    every: 1s
    member_label: in-stance
    member_value: mesh
    tenant: team-a
    basic: {user: u, password: {env: PASSWORD}}
    bearer: {env: TOKEN}
    tls: {certificate: c.pem}
