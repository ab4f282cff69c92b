# Scenario tests. Each test simulates a behaviour of the system and checks the verdict. No real processes are started.
#   meshkit-chaos test chaos-scenarios-upgrade.test.yaml --strict
version: 1
scenarios: chaos-scenarios-upgrade.yaml
probes: {all-healthy: member}

tests:
  - {scenario: new-version, world: {leader back after: 1s}, expect: pass}
  - name: acknowledged keys are lost
    scenario: new-version
    world: {leader back after: 1s, writes are lost: {from: 2s, for: 3s}}
    expect: {verdict: fail, objective: consistent-numbers}
  - name: acknowledged writes are lost
    scenario: new-version
    world: {leader back after: 1s, writes are lost: {from: 2s, for: 3s}}
    expect: {verdict: fail, objective: consistent-register}
  - name: the two versions cannot form a quorum
    scenario: new-version
    world: {out of order: {from: 100ms, for: 12s}}
    expect: {verdict: fail, objective: stay-writes}

  - {scenario: mixed-leader-killed, world: {leader back after: 1s}, expect: pass}
  - name: the two versions cannot elect a leader
    scenario: mixed-leader-killed
    world: {leader back after: 8s}
    expect: {verdict: fail, objective: converge-one-leader}

  - {scenario: early-rollback, world: {leader back after: 1s}, expect: pass}
  - {scenario: late-rollback, world: {leader back after: 1s}, expect: pass}
