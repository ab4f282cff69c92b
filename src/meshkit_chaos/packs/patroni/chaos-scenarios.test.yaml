# Scenario tests. Each test simulates a behaviour of the system and checks the verdict. No real processes are started.
#   meshkit-chaos test --strict
version: 1
scenarios: chaos-scenarios.yaml
probes: {writes: leader}
series:
  patroni_replica: {good: 2, bad: 1}
  patroni_primary: {leader: 1, others: 0}
  patroni_postgres_timeline: {good: 5, steps: {10s: 6}, by: each}

tests:
  - scenario: primary-stopped
    world: {leader back after: 3s}
    expect: pass
  - name: nobody takes the lock that was given back
    scenario: primary-stopped
    world: {leader back after: 11s}
    expect: {verdict: fail, objective: converge-writes}

  - name: a lock of 30 seconds, whatever is left of it
    scenario: primary-killed
    world: {lease: {for: 30s, renewed: 10s}, leader back after: 5s}
    expect: pass
  - name: one of 45 seconds
    scenario: primary-killed
    world: {lease: {for: 45s, renewed: 10s}}
    expect: {verdict: fail, objective: converge-writes, moments: some}
  - name: the server that was lost cannot follow the new primary
    scenario: primary-killed
    world: {leader back after: 31s, series: {patroni_replica: {good: 2, steps: {1s: 1}}}}
    expect: {verdict: fail, objective: recover-replicas}

  - scenario: primary-frozen
    world: {leader back after: 31s}
    expect: pass
  - name: nobody takes over
    scenario: primary-frozen
    world: {leader back after: 43s}
    expect: {verdict: fail, objective: converge-writes}
  - name: the old primary goes on beside the new one
    scenario: primary-frozen
    world: {leader back after: 31s, two leaders: {after: revert, for: 15s}}
    expect: {verdict: fail, objective: recover-one-at-most}
  - name: it takes the lock back, and all go on from before the freeze
    scenario: primary-frozen
    world: {leader back after: 31s, series: {patroni_postgres_timeline: {good: 5, steps: {31s: 6, 46s: 5}, by: each}}}
    expect: {verdict: fail, objective: stay-nothing-undone}
  - name: the old primary cannot follow the new one
    scenario: primary-frozen
    world: {leader back after: 31s, series: {patroni_replica: {good: 2, steps: {1s: 1}}}}
    expect: {verdict: fail, objective: recover-replicas}

  - scenario: postgres-killed
    world: {leader back after: 9s}
    expect: pass
  - name: Patroni does not start it again
    scenario: postgres-killed
    world: {leader back after: 22s}
    expect: {verdict: fail, objective: converge-writes}

  - scenario: postgres-frozen
    world: {leader back after: 31s}
    expect: pass
  - name: Patroni goes on renewing the lock
    scenario: postgres-frozen
    world: {leader back after: never}
    expect: {verdict: fail, objective: converge-writes}
  - name: it takes the lock back when PostgreSQL thaws
    scenario: postgres-frozen
    world: {leader back after: 31s, series: {patroni_postgres_timeline: {good: 5, steps: {31s: 6, 46s: 5}, by: each}}}
    expect: {verdict: fail, objective: stay-nothing-undone}
  - name: the old primary cannot follow the new one
    scenario: postgres-frozen
    world: {leader back after: 31s, series: {patroni_replica: {good: 2, steps: {1s: 1}}}}
    expect: {verdict: fail, objective: recover-replicas}

  - scenario: replica-killed
    world: {}
    expect: pass
  - name: writes wait for the replica that is lost
    scenario: replica-killed
    world: {out of order: {from: 1s, for: 6s}}
    expect: {verdict: fail, objective: stay-writes}

  - scenario: store-away-briefly
    world: {}
    expect: pass
  - name: the primary gives up at the first silence
    scenario: store-away-briefly
    world: {out of order: {from: 1s, for: 3s}}
    expect: {verdict: fail, objective: stay-writes}

  - name: as promised
    scenario: store-away
    world: {out of order: {from: 15s, for: 40s}}
    expect: pass
  - name: nobody takes the lock although the store is back
    scenario: store-away
    world: {out of order: {from: 15s, for: 60s}}
    expect: {verdict: fail, objective: recover-writes}
  - name: two servers think that they are the only one
    scenario: store-away
    world: {out of order: {from: 30s, for: 20s}, two leaders: {from: 20s, for: 5s}}
    expect: {verdict: fail, objective: stay-one-at-most}

  - scenario: all-restarted
    world: {leader back after: 3s}
    expect: pass
  - name: the lock is not given back
    scenario: all-restarted
    world: {leader back after: 13s}
    expect: {verdict: fail, objective: stay-writes}

  - name: two leaders
    scenario: primary-killed
    world: {leader back after: 1s, two leaders: {from: 2s, for: 15s}}
    expect: {verdict: fail, objective: always-one-at-most}
