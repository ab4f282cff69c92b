version: 1
scenarios: chaos-scenarios.yaml
series:
  sum(my_shards): {good: 1, bad: 0}
tests:
  - scenario: leader-killed
    world: {series: {'my_shards{state=~"ok|fine"}': {good: 1, bad: 0}, "my shards": {good: 1, bad: 0}}}
    expect: pass
