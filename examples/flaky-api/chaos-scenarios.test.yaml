version: 1
scenarios: chaos-scenarios.yaml
tests:
  - {name: a robust shop, world: {}, expect: pass}
  - scenario: occasional-errors
    world: {out of order: {from: 1s, for: 1s}}
    expect: {verdict: fail, objective: serve-prices}
  - scenario: hanging-api
    world: {out of order: {for: 6s}}
    expect: {verdict: fail, objective: serve-pages}
  - scenario: constant-errors
    world: {retry storm: {for: 4s}}
    expect: {verdict: fail, objective: amplification-api}
