# Scenario tests. Each test simulates a behaviour of the system and checks the verdict. No real processes are started.
#   meshkit-chaos test --strict
version: 1
scenarios: chaos-scenarios.yaml
probes: {one-leader: leader, writes: mesh, all-healthy: member}

tests:
  - scenario: leader-killed
    world: {leader back after: 5s}
    expect: pass
  - scenario: leader-killed
    world: {leader back after: 13s}
    expect: {verdict: fail, objective: converge-one-leader}
  - name: writes are still refused when the server is back
    scenario: leader-killed
    world: {leader back after: 5s, probes fail: {after: revert, for: 4s, probes: [writes]}}
    expect: {verdict: fail, objective: recover-writes}
  - name: two servers that both say that they lead
    scenario: leader-killed
    world: {leader back after: 5s, two leaders: {from: 5s}}
    expect: {verdict: fail, objective: converge-one-leader}

  - name: the server hands on what it leads
    scenario: stream-leader-stopped
    world: {leader back after: 500ms}
    expect: pass
  - name: it does not, and the others wait for a whole election
    scenario: stream-leader-stopped
    world: {leader back after: 5s}
    expect: {verdict: fail, objective: stay-writes}

  - scenario: stream-leader-frozen
    world: {leader back after: 6s}
    expect: pass
  - scenario: stream-leader-frozen
    world: {leader back after: 16s}
    expect: {verdict: fail, objective: converge-writes}
  - name: the server that thaws takes the leadership with it
    scenario: stream-leader-frozen
    world: {leader back after: 6s, probes fail: {after: revert, for: 17s, probes: [one-leader]}}
    expect: {verdict: fail, objective: recover-one-leader}

  - scenario: follower-killed
    world: {}
    expect: pass
  - scenario: follower-killed
    world: {probes fail: {from: 1s, for: 2s, probes: [writes]}}
    expect: {verdict: fail, objective: stay-writes}
  - name: a cluster that has no leader before the fault proves nothing
    scenario: follower-killed
    world: {probes fail: {after: start, probes: [one-leader]}}
    expect: invalid

  - scenario: upgrade
    world: {leader back after: 500ms}
    expect: pass
  - scenario: upgrade
    world: {probes fail: {from: 500ms, for: 3s, probes: [writes]}}
    expect: {verdict: fail, objective: stay-writes}
  - scenario: upgrade
    world: {leader back after: 500ms, probes fail: {after: revert, for: 12s, probes: [all-healthy]}}
    expect: {verdict: fail, objective: recover-all-healthy}

  - name: two leaders
    scenario: leader-killed
    world: {leader back after: 1s, two leaders: {from: 2s, for: 6s}}
    expect: {verdict: fail, objective: always-one-at-most}
  - name: acknowledged messages are lost
    scenario: leader-killed
    world: {leader back after: 1s, writes are lost: {from: 3s, for: 1s}}
    expect: {verdict: fail, objective: consistent-messages}
