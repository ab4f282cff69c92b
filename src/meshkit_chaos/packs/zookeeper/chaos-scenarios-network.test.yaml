# Scenario tests. Each test simulates a behaviour of the system and checks the verdict. No real processes are started.
#   meshkit-chaos test chaos-scenarios-network.test.yaml --strict
version: 1
scenarios: chaos-scenarios-network.yaml
probes: {one-leader: leader, writes: mesh, all-serving: mesh}
roles: {follower: [zk-2, zk-3]}

tests:
  - {scenario: leader-cut-off, world: {leader back after: 3s, out of order: {after: revert, for: 2s}}, expect: pass}
  - name: the old leader goes on beside the new one
    scenario: leader-cut-off
    world: {leader back after: 3s, two leaders: {from: 3s, for: 9s}}
    expect: {verdict: fail, objective: converge-one-leader}
  - scenario: leader-cut-off
    world: {leader back after: 10s}
    expect: {verdict: fail, objective: converge-writes}
  - scenario: leader-cut-off
    world: {leader back after: 3s, probes fail: {after: revert, for: 17s, probes: [all-serving]}}
    expect: {verdict: fail, objective: recover-all-serving}

  - scenario: follower-cut-off
    world: {leader back after: 0s, probes fail: {after: revert, for: 2s, probes: [all-serving]}}
    expect: pass
  - scenario: follower-cut-off
    world: {probes fail: {from: 200ms, for: 3s, probes: [writes]}}
    expect: {verdict: fail, objective: stay-writes}
  - scenario: follower-cut-off
    world: {leader back after: 0s, two leaders: {from: 200ms, for: 2s}}
    expect: {verdict: fail, objective: stay-one-leader}
  - scenario: follower-cut-off
    world: {leader back after: 0s, probes fail: {after: revert, for: 17s, probes: [all-serving]}}
    expect: {verdict: fail, objective: recover-all-serving}

  - name: two leaders
    scenario: leader-cut-off
    world: {leader back after: 1s, two leaders: {from: 2s, for: 6s}}
    expect: {verdict: fail, objective: always-one-at-most}
