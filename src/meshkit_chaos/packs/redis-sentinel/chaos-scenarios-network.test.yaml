# Scenario tests. Each test simulates a behaviour of the system and checks the verdict. No real processes are started.
#   meshkit-chaos test chaos-scenarios-network.test.yaml --strict
version: 1
scenarios: chaos-scenarios-network.yaml
probes: {one-writer: leader, kept: member, watched: member}
roles: {replica: [redis-2, redis-3]}
series: {'probe_success{probe="replicated"}': {good: 2, bad: 1}}

tests:
  - name: a cut-off primary refuses writes after ten seconds
    scenario: primary-cut-off
    world: {leader back after: 2s, two leaders: {from: 2s, for: 8s}}
    expect: pass
  - name: it goes on until it is back
    scenario: primary-cut-off
    world: {leader back after: 2s, two leaders: {from: 2s, for: 25s}}
    expect: {verdict: fail, objective: converge-one-writer}

  - {scenario: replica-cut-off, world: {leader back after: 0s}, expect: pass}
  - scenario: replica-cut-off
    world: {probes fail: {from: 200ms, for: 2s}}
    expect: {verdict: fail, objective: stay-one-writer}
  - scenario: replica-cut-off
    world: {leader back after: 0s, out of order: {after: revert, for: 12s}}
    expect: {verdict: fail, objective: recover-replicated}

  - name: two leaders
    scenario: replica-cut-off
    world: {leader back after: 1s, two leaders: {from: 2s, for: 2s}}
    expect: {verdict: fail, objective: always-one-at-most}
  - name: acknowledged writes are lost
    scenario: replica-cut-off
    world: {leader back after: 1s, writes are lost: {from: 3s, for: 1s}}
    expect: {verdict: fail, objective: consistent-numbers}

  - name: two leaders
    scenario: primary-cut-off
    world: {leader back after: 1s, two leaders: {from: 2s, for: 14s}}
    expect: {verdict: fail, objective: always-one-at-most}
