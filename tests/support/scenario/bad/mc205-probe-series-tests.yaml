version: 1
scenarios: chaos-scenarios.yaml
series:
  probe_success{probe="writes"}: {good: 3, bad: absent}
tests:
  - scenario: leader-killed
    world: {series: {'probe_success{probe="wirtes"}': {good: 3, bad: 0}}}
    expect: pass
  - scenario: leader-killed
    world: {series: {probe_success: {good: 3, bad: 0}}}
    expect: pass
  - scenario: leader-killed
    world: {series: {'probe_duration_seconds{probe="writes"}': {good: 1, bad: 3}}}
    expect: pass
  - scenario: leader-killed
    world: {series: {'probe_success{probe="writes"}': {rises: {good: 0, bad: 1}}}}
    expect: pass
