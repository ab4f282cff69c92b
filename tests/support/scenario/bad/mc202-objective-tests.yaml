version: 1
scenarios: chaos-scenarios.yaml
tests:
  - scenario: leader-killed
    world: {leader back after: 9s}
    expect: {verdict: fail, objective: converge-one-leder, objectives: {writes-come-bak: fail}}
