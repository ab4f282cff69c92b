version: 1
indicators:
  answers: {probe: {http: {url: "http://${member.host}:${member.port.client}/"}, need: all}}
workloads:
  register:
    model: register
    operations:
      read: {http: {url: "http://${member.host}:${member.port.client}/${key}"}, value: {path: value}}
      write: {http: {method: PUT, url: "http://${member.host}:${member.port.client}/${key}", body: "${value}"}}
defaults: {steady_state: {for: 2s, indicators: [answers]}}
scenarios:
  - id: no-power
    title: No write is lost
    steps: [{fault: power-loss, target: {count: 1}, hold: 1s}]
    objectives: [{consistent: register}]
