version: 1
name: mesh
kind: process
network: isolated
members: [node-1, network-switch]
ports: [client]
command: [meshd]
metrics:
  prometheus: {url: "http://localhost:9090", every: 1s, member_label: instance, member_value: "${member.host}:${member.port.client}"}
