version: 1
scenarios: chaos-scenarios.yaml
tests:
  - world:
      leader back after: 3
      out of order: {from: 1, for: never}
      series: {a: {good: yes, bad: nan}, b: {good: 1, steps: {0: 1, 2s: 3}}, c: {leader: 1}, d: 1}
    expect: pass
  - {record: a, world: {}, expect: pass}
  - {expect: pass}
