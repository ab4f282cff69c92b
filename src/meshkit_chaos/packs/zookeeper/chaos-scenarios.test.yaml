# Scenario tests. Each test simulates a behaviour of the system and checks the verdict. No real processes are started.
#   meshkit-chaos test --strict
version: 1
scenarios: chaos-scenarios.yaml
probes: {one-leader: leader, writes: mesh, all-serving: member}
roles: {follower: [zk-2, zk-3]}

tests:
  - {scenario: leader-killed, world: {leader back after: 1s}, expect: pass}
  - {scenario: leader-killed, world: {leader back after: 7s}, expect: {verdict: fail, objective: converge-writes}}
  - scenario: leader-killed
    world: {leader back after: 1s, two leaders: {after: revert, for: 3s}}
    expect: {verdict: fail, objective: recover-one-leader}

  - {scenario: leader-stopped, world: {leader back after: 1s}, expect: pass}
  - {scenario: leader-stopped, world: {leader back after: 7s}, expect: {verdict: fail, objective: converge-writes}}

  - {scenario: leader-frozen, world: {leader back after: 4s}, expect: pass}
  - name: with a tickTime of two seconds
    scenario: leader-frozen
    world: {leader back after: 11s}
    expect: {verdict: fail, objective: converge-writes}
  - scenario: leader-frozen
    world: {leader back after: 4s, two leaders: {after: revert, for: 4s}}
    expect: {verdict: fail, objective: recover-one-leader}

  - {scenario: follower-killed, world: {leader back after: 0s, members back after: 1s}, expect: pass}
  - scenario: follower-killed
    world: {probes fail: {from: 200ms, for: 2s}}
    expect: {verdict: fail, objective: stay-writes}
  - scenario: follower-killed
    world: {leader back after: 0s, members back after: 17s}
    expect: {verdict: fail, objective: recover-all-serving}

  - {scenario: majority-lost, world: {leader back after: 1s, members back after: 1s}, expect: pass}
  - {scenario: majority-lost, world: {leader back after: 12s}, expect: {verdict: fail, objective: recover-writes}}

  - {scenario: upgrade, world: {leader back after: 1s}, expect: pass}
  - scenario: upgrade
    world: {probes fail: {from: 200ms, for: 8s}}
    expect: {verdict: fail, objective: stay-writes}
  - scenario: upgrade
    world: {leader back after: 1s, probes fail: {after: revert, for: 17s}}
    expect: {verdict: fail, objective: recover-all-serving}

  - name: two leaders
    scenario: leader-killed
    world: {leader back after: 1s, two leaders: {from: 2s, for: 6s}}
    expect: {verdict: fail, objective: always-one-at-most}
