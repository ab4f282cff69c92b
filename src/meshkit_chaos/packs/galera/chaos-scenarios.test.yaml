# Scenario tests. Each test simulates a behaviour of the system and checks the verdict. No real processes are started.
#   meshkit-chaos test --strict
version: 1
scenarios: chaos-scenarios.yaml
probes: {all-synced: member, one-at-most: leader}

tests:
  - scenario: server-killed
    world: {out of order: {from: 0s, for: 5s}}
    expect: pass
  - name: the others wait for it
    scenario: server-killed
    world: {out of order: {from: 0s, for: 10s}}
    expect: {verdict: fail, objective: converge-writes}

  - scenario: server-frozen
    world: {out of order: {from: 0s, for: 6s}}
    expect: pass
  - name: it is not given up
    scenario: server-frozen
    world: {out of order: {from: 0s, for: 18s}}
    expect: {verdict: fail, objective: converge-writes}
  - name: thawed, it is never let in again
    scenario: server-frozen
    world: {out of order: {from: 0s, for: 6s}, probes fail: {probes: [all-synced], after: revert, for: 40s}}
    expect: {verdict: fail, objective: recover-all-synced}

  - scenario: server-stopped
    world: {leader back after: 0s}
    expect: pass
  - name: the others wait as if it had crashed
    scenario: server-stopped
    world: {out of order: {from: 1s, for: 5s}}
    expect: {verdict: fail, objective: stay-writes}

  - scenario: majority-lost
    world: {out of order: {from: 0s, for: 20s}}
    expect: pass
  - name: nobody knows any more who was there
    scenario: majority-lost
    world: {out of order: {from: 0s}}
    expect: {verdict: fail, objective: recover-writes}

  - scenario: upgrade
    world: {leader back after: 0s}
    expect: pass
  - name: each restart costs four seconds of writes
    scenario: upgrade
    world: {out of order: {from: 1s, for: 4s}, probes: {all-synced: mesh}}
    expect: {verdict: fail, objective: stay-writes}

  - name: two primary components
    scenario: server-killed
    world: {leader back after: 1s, two leaders: {from: 2s, for: 8s}}
    expect: {verdict: fail, objective: always-one-at-most}
  - name: the resumed server never gives up its view
    scenario: server-frozen
    world: {two leaders: {from: 2s, for: 18s}}
    expect: {verdict: fail, objective: always-one-at-most}
