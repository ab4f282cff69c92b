version: 1
indicators:
  answers: {probe: {tcp: {address: "${member.host}:${member.port.client}"}, need: all}}
defaults: {steady_state: {for: 2s, indicators: [answers]}}
scenarios:
  - id: frozen
    title: Every member answers
    steps: [{fault: pause, target: {count: 1}, hold: 5s}]
    objectives: [{stay: answers, during: hold}]
