# Scenario tests. Each test simulates a behaviour of the system and checks the verdict. No real processes are started.
#   meshkit-chaos test chaos-scenarios-upgrade.test.yaml --strict
version: 1
scenarios: chaos-scenarios-upgrade.yaml
probes: {one-leader: leader}
series: # 99 alive nodes stands for all of them, and 1 for too few, so that the tests fit any number of nodes
  'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {0s: 99}, by: each}

tests:
  - {scenario: new-version, world: {leader back after: 1s}, expect: pass}
  - name: the two versions do not hear each other
    scenario: new-version
    world:
      leader back after: 1s
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {1s: 1, 25s: 99}, by: each}}
    expect: {verdict: fail, objective: recover-all-joined}
  - name: each version has its own leader
    scenario: new-version
    world: {leader back after: 1s, two leaders: {from: 4s, for: 3s}}
    expect: {verdict: fail, objective: always-one-at-most}
  - name: the new version starts its fence tokens again
    scenario: mixed-leader-crashed
    world: {leader back after: 1s, token repeats: true}
    expect: {verdict: fail, objective: consistent-lease}
  - name: a drained leader keeps its lease during the upgrade
    scenario: new-version
    world: {leader back after: 5s}
    expect: {verdict: fail, objective: stay-one-leader}

  - {scenario: mixed-leader-crashed, world: {leader back after: 4s}, expect: pass}
  - name: the other version cannot read the lease
    scenario: mixed-leader-crashed
    world: {leader back after: 12s}
    expect: {verdict: fail, objective: converge-one-leader}
  - name: the crashed node does not find the other version
    scenario: mixed-leader-crashed
    world:
      leader back after: 1s
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {20s: 1}, by: each}}
    expect: {verdict: fail, objective: recover-all-joined}

  - {scenario: rollback, world: {leader back after: 1s}, expect: pass}
  - name: a drained leader keeps its lease
    scenario: rollback
    world: {leader back after: 5s}
    expect: {verdict: fail, objective: stay-one-leader}
  - name: a node of the last release cannot rejoin
    scenario: rollback
    world:
      leader back after: 1s
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {20s: 1, 42s: 99}, by: each}}
    expect: {verdict: fail, objective: recover-all-joined}
