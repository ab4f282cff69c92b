version: 1
name: lab
kind: process
members: [a]
command: [meshd]
metrics:
  url: http://${member.host}/metrics
  grafana:
    url: http://grafana
    datasource: {uid: a, name: b}
    token: {}
    flavor: prometheus
