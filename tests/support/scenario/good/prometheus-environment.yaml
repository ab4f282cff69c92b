version: 1
name: production
kind: process
members: {count: 3, name: "mesh-${index}"}
ports: [client]
command: [meshd, "${member.name}"]
vars: {prometheus: "https://prom.example:9090"}
metrics:
  prometheus:
    url: ${var.prometheus}
    every: 1s
    lag: 2s
    member_label: instance
    member_value: "${member.host}:${member.port.client}"
    flavour: mimir
    tenant: team-a
    basic: {user: chaos, password: {env: PROM_PASSWORD}}
    headers: {X-Extra: {file: secrets/extra}}
    tls: {ca: ca.pem, certificate: c.pem, key: k.pem, insecure: false}
    timeout: 5s
  names: [mesh_leader]
