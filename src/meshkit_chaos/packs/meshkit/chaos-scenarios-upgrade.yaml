# Upgrades from the last release to this build, and back.
#   meshkit-chaos run --file chaos-scenarios-upgrade.yaml
#   meshkit-chaos run --file chaos-scenarios-upgrade.yaml --env meshkit.yaml --built native-build --allow-commands
version: 1
environment: stand-in-upgrade.yaml

defaults:
  owner: control-plane
  severity: high
  modules: [leadership, gossip, bootstrap]
  steady_state: {for: 3s, within: 30s, indicators: [one-leader, all-joined]}
  rollback: {within: 40s, verify: [one-leader]}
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
  one-at-most:
    promql: sum(probe_success{probe="one-leader"})
    good: "<= 1"
    good_when_down: true
    description: no two nodes say that they lead
  all-joined: # MeshKit briefly suspects healthy nodes, which must not count as an outage
    promql: count(up) - min(max_over_time(mesh_gossip_members_peers{mesh_status="alive"}[3s]))
    good: "<= 0"
    description: every node has counted all nodes as alive within the last three seconds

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
  - id: new-version
    title: Nodes of the last release and of this build form one mesh during the upgrade
    description: Check whether the gossip messages or the lease records have changed since the last release.
    steps:
      - {fault: upgrade, id: canary, target: {count: 1}, with: {drain: first}}
      - {wait: 15s} # longer than the nodes need to give up on a peer
      - {fault: upgrade, id: rest, target: {share: 100%}, with: {pause: 2s, drain: first}}
    objectives:
      - {recover: all-joined, within: 12s, disturbance: optional}
      - {stay: one-leader, during: inject, tolerate: 3s}

  - id: mixed-leader-crashed
    title: When the leader crashes halfway through the upgrade, another node takes over
    description: Check whether each version can take over a lease that the other version wrote.
    steps:
      - {fault: upgrade, id: half, target: {share: 25%}, with: {pause: 2s, drain: first}}
      - {wait: 10s}
      - {fault: kill, id: crash, target: {role: leader}, hold: 14s}
    objectives:
      - {converge: one-leader, within: 10s, after: crash} # MeshKit's lease lasts 8 s
      - {recover: all-joined, within: 12s, after: crash, disturbance: optional}

  - id: rollback
    title: After the whole upgrade, the nodes can go back to the last release
    description: Check whether the last release can read what this build has written.
    steps:
      - {fault: upgrade, id: upgrade, target: {share: 100%}, with: {pause: 2s, drain: first}}
      - {wait: 10s}
      - {fault: upgrade, id: first-back, target: {count: 1}, with: {to: old, drain: first}}
      - {wait: 15s}
      - {fault: upgrade, id: back, target: {share: 100%}, with: {to: old, pause: 2s, drain: first}}
    objectives:
      - {recover: all-joined, within: 12s, disturbance: optional}
      - {stay: one-leader, during: inject, tolerate: 3s}
