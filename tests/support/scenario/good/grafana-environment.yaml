version: 1
name: behind-grafana
kind: process
members: [mesh-a, mesh-b]
command: [meshd, "${member.name}"]
metrics:
  grafana:
    url: https://grafana.example
    datasource: {name: Prometheus}
    token: {env: GRAFANA_TOKEN}
    via: query
    annotations: true
    every: 15s
    member_label: pod
    flavour: thanos
