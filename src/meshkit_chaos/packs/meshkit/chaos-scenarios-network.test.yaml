# Scenario tests. Each test simulates a behaviour of the system and checks the verdict. No real processes are started.
#   meshkit-chaos test chaos-scenarios-network.test.yaml --strict
version: 1
scenarios: chaos-scenarios-network.yaml
probes: {one-leader: leader}
series: # 99 alive nodes stands for all of them, and 1 for too few, so that the tests fit any number of nodes
  'mesh_leadership_transitions_total_events_total{mesh_transition="elected"}': {good: 1, steps: {4s: 2}}
  'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {0s: 99}, by: each}

tests:
  - name: as promised
    scenario: leader-cut-off
    world:
      leader back after: 4s
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {6s: 1, 17s: 99}, by: each}}
    expect: pass
  - name: nobody takes the lease in time
    scenario: leader-cut-off
    world:
      leader back after: 13s
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {6s: 1, 17s: 99}, by: each}}
    expect: {verdict: fail, objective: converge-one-leader}
  - name: the election comes too late
    scenario: leader-cut-off
    world: {leader back after: 4s, series: {'mesh_leadership_transitions_total_events_total{mesh_transition="elected"}': {good: 1, steps: {11s: 2}}}}
    expect: {verdict: fail, objective: leader-changed}
  - name: the old leader leads on
    scenario: leader-cut-off
    world:
      leader back after: 4s
      two leaders: {after: revert, for: 2s}
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {6s: 1, 17s: 99}, by: each}}
    expect: {verdict: fail, objective: no-second-leader}
  - name: it is not found again
    scenario: leader-cut-off
    world:
      leader back after: 4s
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {6s: 1}, by: each}}
    expect: {verdict: fail, objective: recover-all-alive}

  - name: as promised
    scenario: leader-unheard
    world: {series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {6s: 1, 8s: 99}, by: each}}}
    expect: pass
  - name: it goes on holding the lease
    scenario: leader-unheard
    world: {series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {6s: 1, 21s: 99}, by: each}}}
    expect: {verdict: fail, objective: converge-leader-is-heard}

  - name: as promised
    scenario: node-cut-off
    world:
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {7s: 1, 17s: 99}, by: each}}
    expect: pass
  - name: it is found again too late
    scenario: node-cut-off
    world:
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {7s: 1, 25s: 99}, by: each}}
    expect: {verdict: fail, objective: recover-all-alive}

  - name: as promised
    scenario: mesh-split
    world:
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {7s: 1, 17s: 99}, by: each}}
    expect: pass
  - name: one node is never found again
    scenario: mesh-split
    world:
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {7s: 1, 17s: 1}, by: each}}
    expect: {verdict: fail, objective: recover-all-alive}

  - scenario: link-slow
    world: {}
    expect: pass
  - name: it is suspected
    scenario: link-slow
    world:
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {6s: 1, 14s: 99}, by: each}}
    expect: {verdict: fail, objective: stay-all-alive}

  - scenario: link-lossy
    world: {}
    expect: pass
  - name: it is suspected
    scenario: link-lossy
    world:
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {6s: 1, 14s: 99}, by: each}}
    expect: {verdict: fail, objective: stay-all-alive}

  - name: two leaders
    scenario: leader-cut-off
    world: {leader back after: 1s, two leaders: {from: 2s, for: 3s}}
    expect: {verdict: fail, objective: always-one-at-most}
  - name: the new leader gets the same fence token
    scenario: leader-cut-off
    world: {leader back after: 1s, token repeats: true}
    expect: {verdict: fail, objective: consistent-lease}
