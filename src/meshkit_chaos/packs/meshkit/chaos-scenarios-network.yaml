# Network faults between MeshKit nodes. Each scenario tests one guarantee.
#   meshkit-chaos run --file chaos-scenarios-network.yaml
#   meshkit-chaos run --file chaos-scenarios-network.yaml --env meshkit-network.yaml
# Requires root or user namespaces. Run `meshkit-chaos doctor` to check your machine.
version: 1
environment: stand-in-network.yaml

defaults:
  owner: control-plane
  severity: high
  modules: [gossip, transport]
  steady_state: {for: 3s, within: 30s, indicators: [one-leader, all-joined]}
  spread: 8s # vary the injection time across one full MeshKit lease
  rollback: {within: 40s, verify: [one-leader, all-alive]}
  invariants:
    - {consistent: lease} # tolerates no overlap of two leaders
    - {always: one-at-most, tolerate: 2s} # measures a long overlap; with 0s, any gap in the samples would be inconclusive

indicators:
  one-leader:
    probe:
      http:
        url: http://${member.host}:${member.port.control}/control/leaders?scope=global-control
        path: tokens.0.leaderId
        equals: ${member.name}
      every: 250ms
      timeout: 500ms
      fixed_rate: false # measures a short overlap of two leaders more precisely
    promql: sum(probe_success{probe="one-leader"})
    good: "== 1"
    description: exactly one node says that it leads the control plane
  all-alive:
    promql: count(up) - min(mesh_gossip_members_peers{mesh_status="alive"})
    good: "<= 0"
    description: no node is missing from any node's list of alive nodes
  all-joined: # MeshKit briefly suspects healthy nodes, which must not make a run invalid
    promql: count(up) - min(max_over_time(mesh_gossip_members_peers{mesh_status="alive"}[3s]))
    good: "<= 0"
    description: every node has counted all nodes as alive within the last three seconds
  no-election:
    promql: mesh_leadership_transitions_total_events_total{mesh_transition="elected"}
    kind: event
    description: no node is elected
  leader-is-heard:
    promql: min(mesh_gossip_members_peers{mesh_status="alive"} and on (member) probe_success{probe="one-leader"} == 1) / count(up)
    good: "> 0.5"
    missing: skip # there is no leader between two leases
    description: whoever leads counts most nodes as alive, itself among them
  one-at-most:
    promql: sum(probe_success{probe="one-leader"})
    good: "<= 1"
    good_when_down: true
    description: no two nodes say that they lead

workloads:
  lease:                              # finds two leaders between two samples, and a fence token that does not increase
    model: lock
    members: each
    every: 200ms
    timeout: 500ms
    operations:
      claim:
        http:
          url: http://${member.host}:${member.port.control}/control/leaders?scope=global-control
          path: tokens.0.leaderId
          equals: ${member.name}
        value: {path: tokens.0.fenceToken}

scenarios:
  - id: leader-cut-off
    title: A leader that reaches neither nodes nor leases steps down, and another one leads within ten seconds
    description: "Look at whether a leader that cannot renew steps down at the end of its lease, by itself."
    modules: [leadership]
    steps:
      - {fault: partition, id: cut, target: {role: leader}, with: {links: everyone}, hold: 16s}
    objectives:
      - {converge: one-leader, within: 12s, disturbance: optional}
      - {converge: no-election, within: 10s, id: leader-changed} # cannot pass without an election
      - {recover: one-leader, within: 500ms, disturbance: optional, id: no-second-leader}
      - {recover: all-alive, within: 6s, flaps: allowed}

  - id: leader-unheard
    title: A leader that no node hears any more, but that still reaches the leases, makes way within fifteen seconds
    description: "Look at what makes a node eligible: the lease must ask whether anybody hears it."
    modules: [leadership, gossip]
    steps:
      - {fault: partition, id: cut, target: {role: leader}, hold: 20s}
    objectives:
      - {converge: leader-is-heard, within: 15s}

  - id: node-cut-off
    title: A node that was cut off for a while is known to all again six seconds after the link is back
    description: "Look at whether nodes go on looking for those that they count as left."
    steps:
      - {fault: partition, id: cut, target: {not_role: leader, count: 1}, hold: 16s}
    objectives:
      - {recover: all-alive, within: 6s, flaps: allowed}

  - id: mesh-split
    title: After the mesh was split in two, all nodes know each other again within ten seconds
    description: "Look at whether each half goes on asking its seeds for the other one."
    steps:
      - {fault: partition, id: split, target: {share: 25%}, hold: 16s}
    objectives:
      - {recover: all-alive, within: 10s, flaps: allowed}

  - id: link-slow
    title: A node whose packets are 150 ms late stays a member
    description: "Look at the time-out of a ping, and at how many late ones make a suspect."
    steps:
      - {fault: latency, id: far, target: {not_role: leader, count: 1}, with: {delay: 150ms, jitter: 20ms}, hold: 20s}
    objectives:
      - {stay: all-alive, during: hold, tolerate: 6s}

  - id: link-lossy
    title: A node that loses every fifth packet, in bursts, stays a member
    description: "Look at how often gossip is sent again, and at how many losses make a suspect."
    steps:
      - {fault: packet-loss, id: lossy, target: {not_role: leader, count: 1}, with: {loss: 20%, burst: 3}, hold: 20s}
    objectives:
      - {stay: all-alive, during: hold, tolerate: 6s}
