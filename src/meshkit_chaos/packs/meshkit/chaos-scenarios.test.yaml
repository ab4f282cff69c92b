# Scenario tests. Each test simulates a behaviour of the system and checks the verdict. No real processes are started.
#   meshkit-chaos test --strict
version: 1
scenarios: chaos-scenarios.yaml
probes: {one-leader: leader}
series: # 99 alive nodes stands for all of them, and 1 for too few, so that the tests fit any number of nodes
  'probe_value{probe="leader-stays"}': {good: 7, bad: 7, by: each}
  'mesh_gossip_members_peers{mesh_status="left"}': {good: 0, steps: {14s: 1, 31s: 0}, by: each}
  'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {0s: 99}, by: each}

tests:
  - scenario: leader-crashed
    world: {leader back after: 4s}
    expect: pass
  - name: MeshKit's lease of eight seconds, whatever is left of it
    scenario: leader-crashed
    world: {lease: {for: 8s, renewed: 5s}}
    expect: pass
  - name: no other node takes the lease
    scenario: leader-crashed
    world: {leader back after: never}
    expect: {verdict: fail, objective: converge-one-leader}

  - scenario: leader-stopped
    world: {leader back after: 1s}
    expect: pass
  - name: the lease is not given back
    scenario: leader-stopped
    world: {leader back after: 4s}
    expect: {verdict: fail, objective: converge-one-leader}

  - scenario: leader-frozen
    world: {leader back after: 4s}
    expect: pass
  - name: nobody takes the lease in time
    scenario: leader-frozen
    world: {leader back after: 11500ms}
    expect: {verdict: fail, objective: converge-one-leader}
  - name: the node that thaws gives one stale answer, which is only the known failure
    scenario: leader-frozen
    world: {leader back after: 4s, two leaders: {after: revert, for: 100ms}}
    expect: {objectives: {no-second-leader: pass}} # `consistent-lease` fails whenever a client sees that answer
  - name: the node that thaws leads on for 600 ms beside the new leader
    scenario: leader-frozen
    world: {leader back after: 4s, two leaders: {after: revert, for: 600ms}}
    expect: {verdict: fail, objective: no-second-leader}

  - scenario: leader-again-and-again
    world: {leader back after: 4s}
    expect: pass
  - name: two nodes say for 600 ms that they lead
    scenario: leader-again-and-again
    world: {leader back after: 4s, two leaders: {from: 4500ms, for: 600ms}}
    expect: {verdict: fail, objective: consistent-lease}
  - name: the third leader is missed for too long
    scenario: leader-again-and-again
    world: {leader back after: 11500ms}
    expect: {verdict: fail, objective: converge-one-leader}

  - name: as promised
    scenario: node-lost
    world:
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {7s: 1, 31s: 99}, by: each}}
    expect: pass
  - name: the others go on counting it
    scenario: node-lost
    world:
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {15s: 1, 31s: 99}, by: each}}
    expect: {verdict: fail, objective: converge-loss-is-known}
  - name: a suspect is never marked as left
    scenario: node-lost
    world:
      series:
        'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {7s: 1, 31s: 99}, by: each}
        'mesh_gossip_members_peers{mesh_status="left"}': {good: absent, bad: absent, by: each}
    expect: {verdict: fail, objective: converge-marked-as-left}
  - name: the leader is gone for a second
    scenario: node-lost
    world:
      probes fail: {from: 2s, for: 1s, probes: [one-leader]}
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {7s: 1, 31s: 99}, by: each}}
    expect: {verdict: fail, objective: stay-one-leader}
  - name: one that is back is not believed to be
    scenario: node-lost
    world:
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {7s: 1, 39s: 99}, by: each}}
    expect: {verdict: fail, objective: recover-all-alive}

  - name: as promised
    scenario: node-joins
    world:
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {1s: 1, 13s: 99}, by: each}}
    expect: pass
  - name: it takes eight seconds until all know it
    scenario: node-joins
    world:
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {1s: 1, 20s: 99}, by: each}}
    expect: {verdict: fail, objective: recover-all-alive}

  - name: as promised
    scenario: nodes-come-and-go
    world:
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {1s: 1, 15s: 99}, by: each}}
    expect: pass
  - name: all are back before anybody misses them
    scenario: nodes-come-and-go
    world: {}
    expect: pass
  - name: nobody leads for seven seconds
    scenario: nodes-come-and-go
    world:
      out of order: {from: 1s, for: 7s}
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {1s: 1, 15s: 99}, by: each}}
    expect: {verdict: fail, objective: stay-one-leader}
  - name: some never find each other again
    scenario: nodes-come-and-go
    world:
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {1s: 1, 15s: 1}, by: each}}
    expect: {verdict: fail, objective: recover-all-alive}

  - scenario: upgrade
    world: {leader back after: 1s}
    expect: pass
  - name: a drained leader keeps its lease
    scenario: upgrade
    world: {leader back after: 4s}
    expect: {verdict: fail, objective: stay-one-leader}
  - name: a node that was restarted is not found
    scenario: upgrade
    world:
      leader back after: 1s
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {3s: 1}, by: each}}
    expect: {verdict: fail, objective: recover-all-alive}

  - scenario: lease-store-away-briefly
    world: {}
    expect: pass
  - name: the leader gives up at the first silence
    scenario: lease-store-away-briefly
    world: {probes fail: {from: 300ms, for: 2s, probes: [one-leader]}}
    expect: {verdict: fail, objective: always-one-leader}

  - name: as promised
    scenario: lease-store-away
    world: {out of order: {from: 4s, for: 9s}}
    expect: pass
  - name: nobody stands for election although the store is back
    scenario: lease-store-away
    world: {out of order: {from: 4s, for: 13s}}
    expect: {verdict: fail, objective: recover-one-leader}
  - name: the leader keeps leading after its lease has expired
    scenario: lease-store-away
    world: {out of order: {from: 11s, for: 2s}}
    expect: {verdict: fail, objective: leader-steps-down}

  - name: as promised
    scenario: lease-store-hangs
    world: {out of order: {from: 6s, for: 9s}}
    expect: pass
  - name: the nodes go on waiting for their old requests
    scenario: lease-store-hangs
    world: {out of order: {from: 6s, for: 13s}}
    expect: {verdict: fail, objective: recover-one-leader}
  - name: the leader waits for the store without a timeout
    scenario: lease-store-hangs
    world: {out of order: {from: 13s, for: 2s}}
    expect: {verdict: fail, objective: leader-steps-down}

  - name: as promised
    scenario: clock-ahead
    world: {}
    expect: pass
  - name: it takes the lease at once
    scenario: clock-ahead
    world: {series: {'probe_value{probe="leader-stays"}': {good: 7, steps: {1s: 8}, by: each}}}
    expect: {verdict: fail, objective: stay-leader-stays}
  - name: nobody leads for a while
    scenario: clock-ahead
    world: {out of order: {from: 2s, for: 2s}}
    expect: {verdict: fail, objective: stay-one-leader}

  - scenario: clock-was-ahead
    world: {leader back after: 4s}
    expect: pass
  - name: the lease still ends a minute ahead
    scenario: clock-was-ahead
    world: {leader back after: never}
    expect: {verdict: fail, objective: converge-one-leader}

  - scenario: clock-behind
    world: {}
    expect: pass
  - name: the others take its lease, and it does not notice
    scenario: clock-behind
    world: {two leaders: {from: 3s, for: 5s}}
    expect: {verdict: fail, objective: stay-one-leader}
  - name: it leads on when its clock is right again
    scenario: clock-behind
    world: {two leaders: {from: 3s, for: 14s}}
    expect: {verdict: fail, objective: recover-one-leader}

  - scenario: certificate-replaced
    world: {}
    expect: pass
  - name: the node keeps serving the old one
    scenario: certificate-replaced
    world: {probes fail: {from: 0s, for: 19s, probes: [certificate-reloaded]}}
    expect: {verdict: fail, objective: stay-certificate-reloaded}
  - name: its peers do not believe the new one
    scenario: certificate-replaced
    world: {series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {7s: 1}, by: each}}}
    expect: {verdict: fail, objective: stay-all-alive}

  - name: as promised
    scenario: certificate-expired
    world: {series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {7s: 1, 31s: 99}, by: each}}}
    expect: pass
  - name: nobody looks at the date
    scenario: certificate-expired
    world: {series: {'mesh_gossip_members_peers{mesh_status="left"}': {good: 0, bad: 0, by: each}}}
    expect: {verdict: fail, objective: converge-marked-as-left}
  - name: it stays shut out
    scenario: certificate-expired
    world: {series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {7s: 1}, by: each}}}
    expect: {verdict: fail, objective: recover-all-alive}

  - name: a living node is suspected for a second
    scenario: quiet
    world: {series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {10s: 1, 11s: 99}, by: each}}}
    expect: pass
  - name: a living node is suspected for thirty seconds
    scenario: quiet
    world:
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 99, steps: {10s: 1, 40s: 99}, by: each}}
    expect: {verdict: fail, objective: stay-all-alive}
  - name: the leader changes by itself
    scenario: quiet
    world: {out of order: {from: 20s, for: 1s}}
    expect: {verdict: fail, objective: stay-one-leader}

  - name: two leaders
    scenario: leader-crashed
    world: {leader back after: 1s, two leaders: {from: 2s, for: 3s}}
    expect: {verdict: fail, objective: always-one-at-most}
  - name: the new leader gets the same fence token
    scenario: leader-crashed
    world: {leader back after: 1s, token repeats: true}
    expect: {verdict: fail, objective: consistent-lease}
