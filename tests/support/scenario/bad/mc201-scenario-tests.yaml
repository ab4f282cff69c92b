version: 1
scenarios: chaos-scenarios.yaml
tests:
  - scenario: leader-kiled
    world: {}
    expect: pass
