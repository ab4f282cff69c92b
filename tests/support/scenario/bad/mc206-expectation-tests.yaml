version: 1
scenarios: chaos-scenarios.yaml
tests:
  - {scenario: leader-killed, world: {}, expect: {}}
  - {scenario: leader-killed, world: {}, expect: {objective: converge-one-leader}}
