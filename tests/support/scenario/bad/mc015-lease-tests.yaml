version: 1
scenarios: chaos-scenarios.yaml
tests:
  - {scenario: leader-killed, world: {lease: {for: 8s, renewed: 8s}}, expect: pass}
