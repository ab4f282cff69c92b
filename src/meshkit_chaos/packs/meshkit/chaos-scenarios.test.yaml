# Scenario tests. Each test simulates a behaviour of the system and checks the verdict. No real processes are started.
#   meshkit-chaos test --strict
version: 1
scenarios: chaos-scenarios.yaml
probes: {one-leader: leader}
series:
  mesh_leadership_split_brain_total_events_total: {good: 0, bad: 0, by: each}
  'probe_value{probe="fence-grows"}': {good: 7, steps: {0s: 7, 4s: 8}, by: each}
  'mesh_gossip_members_peers{mesh_status="alive"}': {good: 5, steps: {0s: 5}, by: each}

tests:
  - scenario: leader-crashed
    world: {leader back after: 4s}
    expect: pass
  - name: a lease of eight seconds, whatever is left of it
    scenario: leader-crashed
    world: {lease: {for: 8s, renewed: 5s}}
    expect: {verdict: fail, objective: converge-one-leader, moments: some}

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
    world: {leader back after: 6s}
    expect: {verdict: fail, objective: converge-one-leader}
  - name: the node that thaws leads on beside the new leader
    scenario: leader-frozen
    world: {leader back after: 4s, two leaders: {after: revert, for: 2s}}
    expect: {verdict: fail, objective: no-second-leader}

  - scenario: leader-again-and-again
    world: {leader back after: 4s}
    expect: pass
  - name: two nodes say for two seconds that they lead
    scenario: leader-again-and-again
    world: {leader back after: 4s, two leaders: {from: 4500ms, for: 2s}}
    expect: {verdict: fail, objective: stay-one-at-most}
  - name: the store forgot the fence token, and begins anew
    scenario: leader-again-and-again
    world:
      leader back after: 4s
      series: {'probe_value{probe="fence-grows"}': {good: 7, steps: {0s: 7, 4s: 1}, by: each}}
    expect: {verdict: fail, objective: stay-fence-grows}
  - name: the third leader is missed for too long
    scenario: leader-again-and-again
    world: {leader back after: 6s}
    expect: {verdict: fail, objective: converge-one-leader}

  - name: as promised
    scenario: node-lost
    world:
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 5, steps: {7s: 4, 15s: 5}, by: each}}
    expect: pass
  - name: the others go on counting it
    scenario: node-lost
    world:
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 5, steps: {13s: 4, 15s: 5}, by: each}}
    expect: {verdict: fail, objective: converge-loss-is-known}
  - name: the leader is gone for a second
    scenario: node-lost
    world:
      probes fail: {from: 2s, for: 1s, probes: [one-leader]}
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 5, steps: {7s: 4, 15s: 5}, by: each}}
    expect: {verdict: fail, objective: stay-one-leader}
  - name: one that is back is not believed to be
    scenario: node-lost
    world:
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 5, steps: {7s: 4, 23s: 5}, by: each}}
    expect: {verdict: fail, objective: recover-all-alive}

  - name: as promised
    scenario: node-joins
    world:
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 5, steps: {1s: 4, 13s: 5}, by: each}}
    expect: pass
  - name: it takes four seconds until all know it
    scenario: node-joins
    world:
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 5, steps: {1s: 4, 16s: 5}, by: each}}
    expect: {verdict: fail, objective: recover-all-alive}

  - name: as promised
    scenario: nodes-come-and-go
    world:
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 5, steps: {1s: 3, 15s: 5}, by: each}}
    expect: pass
  - name: all are back before anybody misses them
    scenario: nodes-come-and-go
    world: {}
    expect: pass
  - name: nobody leads for seven seconds
    scenario: nodes-come-and-go
    world:
      out of order: {from: 1s, for: 7s}
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 5, steps: {1s: 3, 15s: 5}, by: each}}
    expect: {verdict: fail, objective: stay-one-leader}
  - name: some never find each other again
    scenario: nodes-come-and-go
    world:
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 5, steps: {1s: 3, 15s: 4}, by: each}}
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
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 5, steps: {3s: 4}, by: each}}
    expect: {verdict: fail, objective: recover-all-alive}

  - scenario: lease-store-away-briefly
    world: {}
    expect: pass
  - name: the leader gives up at the first silence
    scenario: lease-store-away-briefly
    world: {probes fail: {from: 300ms, for: 1s, probes: [one-leader]}}
    expect: {verdict: fail, objective: stay-one-leader}
  - name: the fence token is lost on the way
    scenario: lease-store-away-briefly
    world: {series: {'probe_value{probe="fence-grows"}': {good: 7, steps: {500ms: 1}, by: each}}}
    expect: {verdict: fail, objective: stay-fence-grows}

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
  - name: a leader that cannot renew leads on, and so does another one
    scenario: lease-store-away
    world: {out of order: {from: 10s, for: 3s}, two leaders: {from: 5s, for: 2s}}
    expect: {verdict: fail, objective: stay-one-at-most}
  - name: the store kept its fence tokens in memory only
    scenario: lease-store-away
    world:
      out of order: {from: 4s, for: 9s}
      series: {'probe_value{probe="fence-grows"}': {good: 7, steps: {13s: 1}, by: each}}
    expect: {verdict: fail, objective: fence-grows-on}

  - name: as promised
    scenario: clock-ahead
    world: {series: {'probe_value{probe="fence-grows"}': {good: 7, steps: {0s: 7}, by: each}}}
    expect: pass
  - name: it takes the lease at once
    scenario: clock-ahead
    world: {series: {'probe_value{probe="fence-grows"}': {good: 7, steps: {1s: 8}, by: each}}}
    expect: {verdict: fail, objective: stay-leader-stays}
  - name: nobody leads for a while
    scenario: clock-ahead
    world: {out of order: {from: 2s, for: 2s}, series: {'probe_value{probe="fence-grows"}': {good: 7, steps: {0s: 7}, by: each}}}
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
    expect: {verdict: fail, objective: stay-one-at-most}

  - scenario: certificate-replaced
    world: {}
    expect: pass
  - name: its peers do not believe the new one
    scenario: certificate-replaced
    world: {series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 5, steps: {7s: 4}, by: each}}}
    expect: {verdict: fail, objective: stay-all-alive}

  - name: as promised
    scenario: certificate-expired
    world: {series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 5, steps: {7s: 4, 17s: 5}, by: each}}}
    expect: pass
  - name: nobody looks at the date
    scenario: certificate-expired
    world: {series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 5, steps: {0s: 5}, by: each}}}
    expect: {verdict: fail, objective: converge-loss-is-known}
  - name: it stays shut out
    scenario: certificate-expired
    world: {series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 5, steps: {7s: 4}, by: each}}}
    expect: {verdict: fail, objective: recover-all-alive}

  - scenario: quiet
    world: {}
    expect: pass
  - name: a living node is suspected for three seconds
    scenario: quiet
    world:
      series: {'mesh_gossip_members_peers{mesh_status="alive"}': {good: 5, steps: {10s: 4, 13s: 5}, by: each}}
    expect: {verdict: fail, objective: stay-all-alive}
  - name: the leader changes by itself
    scenario: quiet
    world: {out of order: {from: 20s, for: 1s}}
    expect: {verdict: fail, objective: stay-one-leader}

  - name: two leaders
    scenario: leader-crashed
    world: {leader back after: 1s, two leaders: {from: 2s, for: 2s}}
    expect: {verdict: fail, objective: always-one-at-most}
  - name: the new leader gets the same fence token
    scenario: leader-crashed
    world: {leader back after: 1s, token repeats: true}
    expect: {verdict: fail, objective: consistent-lease}

  - name: a node counts a split brain
    scenario: leader-crashed
    world: {leader back after: 1s, series: {mesh_leadership_split_brain_total_events_total: {good: 0, steps: {3s: 1}, by: each}}}
    expect: {verdict: fail, objective: always-no-split-brain}
