# Scenario tests. Each test simulates a behaviour of the system and checks the verdict. No real processes are started.
#   meshkit-chaos test --strict
version: 1
scenarios: chaos-scenarios.yaml
probes: {one-leader: leader, three-replicas: member}

tests:
  - scenario: leader-killed
    world: {leader back after: 2s}
    expect: pass
  - name: the replicas do not elect
    scenario: leader-killed
    world: {leader back after: 11s}
    expect: {verdict: fail, objective: [converge-publish, converge-one-leader]}
  - name: the node that crashed does not find the queue again
    scenario: leader-killed
    world: {leader back after: 2s, probes fail: {probes: [three-replicas], after: revert, for: 40s}}
    expect: {verdict: fail, objective: recover-three-replicas}

  - scenario: leader-stopped
    world: {leader back after: 2s}
    expect: pass
  - name: the replicas do not elect
    scenario: leader-stopped
    world: {leader back after: 11s}
    expect: {verdict: fail, objective: converge-publish}
  - name: the node that ended does not find the queue again
    scenario: leader-stopped
    world: {leader back after: 2s, probes fail: {probes: [three-replicas], after: revert, for: 40s}}
    expect: {verdict: fail, objective: recover-three-replicas}

  - scenario: leader-frozen
    world: {leader back after: 65s}
    expect: pass
  - name: nobody gives the frozen node up
    scenario: leader-frozen
    world: {leader back after: never}
    expect: {verdict: fail, objective: converge-publish}
  - name: thawed, it goes on naming itself
    scenario: leader-frozen
    world: {leader back after: 65s, two leaders: {after: revert}}
    expect: {verdict: fail, objective: recover-one-leader}

  - scenario: follower-killed
    world: {}
    expect: pass
  - name: a confirmation waits for the replica that is lost
    scenario: follower-killed
    world: {out of order: {from: 1s, for: 4s}}
    expect: {verdict: fail, objective: stay-publish}

  - scenario: majority-lost
    world: {leader back after: 2s}
    expect: pass
  - name: the nodes that return wait for each other
    scenario: majority-lost
    world: {leader back after: 2s, out of order: {from: 0s, for: 80s}}
    expect: {verdict: fail, objective: recover-publish}

  - scenario: upgrade
    world: {leader back after: 2s}
    expect: pass
  - name: each election takes twelve seconds
    scenario: upgrade
    world: {leader back after: 12s, probes: {one-leader: leader, three-replicas: mesh}}
    expect: {verdict: fail, objective: stay-publish}

  - name: two leaders
    scenario: leader-killed
    world: {leader back after: 1s, two leaders: {from: 2s, for: 6s}}
    expect: {verdict: fail, objective: always-one-at-most}
