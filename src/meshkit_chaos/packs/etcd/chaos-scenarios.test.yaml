# Scenario tests. Each test simulates a behaviour of the system and checks the verdict. No real processes are started.
#   meshkit-chaos test --strict
version: 1
scenarios: chaos-scenarios.yaml
probes: {all-healthy: member}

tests:
  - {scenario: leader-killed, world: {leader back after: 1500ms}, expect: pass}
  - {scenario: leader-killed, world: {leader back after: 8s}, expect: {verdict: fail, objective: converge-writes}}
  - scenario: leader-killed
    world: {leader back after: 1500ms, two leaders: {after: revert, for: 8s}}
    expect: {verdict: fail, objective: recover-one-leader}

  - name: the lead is handed over
    scenario: leader-stopped
    world: {leader back after: 100ms}
    expect: pass
  - name: it is not, and the others wait for a whole election
    scenario: leader-stopped
    world: {leader back after: 3s}
    expect: {verdict: fail, objective: stay-writes}

  - {scenario: leader-frozen, world: {leader back after: 1500ms}, expect: pass}
  - {scenario: leader-frozen, world: {leader back after: 8s}, expect: {verdict: fail, objective: converge-writes}}
  - name: the member that thaws goes on as a second leader
    scenario: leader-frozen
    world: {leader back after: 1500ms, two leaders: {after: revert, for: 3s}}
    expect: {verdict: fail, objective: recover-one-leader}

  - {scenario: follower-killed, world: {}, expect: pass}
  - scenario: follower-killed
    world: {probes fail: {from: 200ms, for: 2s, probes: [writes]}}
    expect: {verdict: fail, objective: stay-writes}
  - scenario: follower-killed
    world: {out of order: {from: 500ms, for: 800ms}}
    expect: {verdict: fail, objective: stay-same-leader}
  - {scenario: follower-killed, world: {members back after: 7s}, expect: {verdict: fail, objective: recover-all-healthy}}

  - {scenario: majority-lost, world: {leader back after: 1500ms}, expect: pass}
  - {scenario: majority-lost, world: {leader back after: 8s}, expect: {verdict: fail, objective: recover-writes}}

  - {scenario: upgrade, world: {leader back after: 100ms}, expect: pass}
  - scenario: upgrade
    world: {out of order: {from: 100ms, for: 8s}}
    expect: {verdict: fail, objective: stay-writes}
  - scenario: upgrade
    world: {leader back after: 100ms, probes fail: {after: revert, for: 8s, probes: [all-healthy]}}
    expect: {verdict: fail, objective: recover-all-healthy}

  - name: two leaders
    scenario: leader-killed
    world: {leader back after: 1s, two leaders: {from: 2s, for: 4s}}
    expect: {verdict: fail, objective: always-one-at-most}
