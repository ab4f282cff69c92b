# Scenario tests. Each test simulates a behaviour of the system and checks the verdict. No real processes are started.
#   meshkit-chaos test --strict
version: 1
scenarios: chaos-scenarios.yaml
roles: {master-of-b: [redis-1], has-b: [redis-1, redis-4], replica: [redis-4, redis-5, redis-6]}
series:
  'probe_success{probe="write-a"}': {good: 1, bad: 1}
  'probe_success{probe="write-b"}': {good: 1, bad: 0}
  'probe_success{probe="write-c"}': {good: 1, bad: 1}
  'probe_success{probe="replicated"}': {good: 3, bad: 2}

tests:
  - {scenario: master-killed, world: {leader back after: 3s}, expect: pass}
  - {scenario: master-killed, world: {leader back after: 7s}, expect: {verdict: fail, objective: converge-everything}}

  - {scenario: master-stopped, world: {leader back after: 3s}, expect: pass}
  - {scenario: master-stopped, world: {leader back after: 7s}, expect: {verdict: fail, objective: converge-everything}}

  - {scenario: master-frozen, world: {leader back after: 3s}, expect: pass}
  - {scenario: master-frozen, world: {leader back after: 7s}, expect: {verdict: fail, objective: converge-everything}}
  - name: the master that thaws takes writes beside its successor
    scenario: master-frozen
    world:
      leader back after: 3s
      series: {'probe_success{probe="write-b"}': {good: 1, steps: {0s: 0, 3s: 1, 8s: 2, 12s: 1}}}
    expect: {verdict: fail, objective: no-second-master}

  - {scenario: replica-killed, world: {leader back after: 0s}, expect: pass}
  - scenario: replica-killed
    world: {leader back after: 3s}
    expect: {verdict: fail, objective: stay-everything}
  - scenario: replica-killed
    world: {leader back after: 0s, out of order: {after: revert, for: 7s}}
    expect: pass
  - scenario: replica-killed
    world: {leader back after: 0s, out of order: {after: revert, for: 12s}}
    expect: {verdict: fail, objective: recover-replicated}

  - name: only the keys of the lost third are away
    scenario: third-lost
    world: {leader back after: 9s}
    expect: pass
  - name: one third stops all, as cluster-require-full-coverage has it
    scenario: third-lost
    world:
      leader back after: 9s
      series: {'probe_success{probe="write-a"}': {good: 1, bad: 0}, 'probe_success{probe="write-c"}': {good: 1, bad: 0}}
    expect: {verdict: fail, objective: stay-others}
  - {scenario: third-lost, world: {leader back after: 16s}, expect: {verdict: fail, objective: recover-everything}}

  - {scenario: upgrade, world: {leader back after: 1s}, expect: pass}
  - {scenario: upgrade, world: {out of order: {from: 200ms, for: 9s}}, expect: {verdict: fail, objective: stay-everything}}
  - {scenario: upgrade, world: {out of order: {after: revert, for: 8s}}, expect: {verdict: fail, objective: all-back}}

  - name: two nodes take writes for b
    scenario: master-killed
    world: {series: {'probe_success{probe="write-b"}': {good: 1, steps: {0s: 0, 2s: 2, 6s: 1}}}}
    expect: {verdict: fail, objective: always-one-at-most}
