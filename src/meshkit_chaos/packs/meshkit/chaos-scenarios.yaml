# Failures of MeshKit nodes. Each scenario tests one guarantee, and the most important scenarios come first.
#   meshkit-chaos run                          on the stand-in, which needs Python only
#   meshkit-chaos run --env meshkit.yaml       on real nodes, built ahead of time
version: 1
environment: stand-in.yaml

defaults:
  owner: control-plane
  severity: high
  modules: [leadership]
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
  one-at-most:
    promql: sum(probe_success{probe="one-leader"})
    good: "<= 1"
    good_when_down: true
    description: no two nodes say that they lead
  no-leader:
    promql: sum(probe_success{probe="one-leader"})
    good: "== 0"
    good_when_down: true
    description: no node says that it leads
  leader-stays:
    probe:
      http:
        url: http://${member.host}:${member.port.control}/control/leaders?scope=global-control
        path: tokens.0.fenceToken
      every: 250ms
      timeout: 500ms
    promql: probe_value{probe="leader-stays"}
    kind: event
    missing: skip # between two leases there is no token
    description: no node is shown a new fence token
  all-alive:
    promql: count(up) - min(mesh_gossip_members_peers{mesh_status="alive"})
    good: "<= 0"
    description: no node is missing from any node's list of alive nodes
  all-joined: # MeshKit briefly suspects healthy nodes, which must not make a run invalid
    promql: count(up) - min(max_over_time(mesh_gossip_members_peers{mesh_status="alive"}[3s]))
    good: "<= 0"
    description: every node has counted all nodes as alive within the last three seconds
  loss-is-known:
    promql: count(up) - min(mesh_gossip_members_peers{mesh_status="alive"})
    good: ">= 1"
    description: a node has stopped counting the lost node as alive
  marked-as-left:
    promql: >- # the series is absent until a node has left, which counts as zero only while the nodes are scraped
      max(mesh_gossip_members_peers{mesh_status="left"}) or 0 * max(mesh_gossip_members_peers)
    good: ">= 1"
    description: a node has marked the lost node as left
  certificate-reloaded:
    probe: {certificate: true, timeout: 2s}
    description: every node serves the certificate that is in its file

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

# A failover's `hold` is longer than its limit. The old leader cannot answer during the hold, so only a new leader meets the limit.
# An `informational` objective is a promise that MeshKit does not keep yet. The objective beside it is the limit that blocks.
# Objectives on `all-alive` allow flaps or short outages, because MeshKit briefly suspects healthy nodes.
scenarios:
  - id: leader-crashed
    title: When the leader crashes, another node leads within ten seconds
    description: >-
      Look at how long a lease lasts, when it is renewed, and how often the others look: together that is the time
      without a leader.
    tags: [smoke]
    steps:
      - {fault: kill, id: crash, target: {role: leader}, hold: 12s}
    objectives:
      - {converge: one-leader, within: 10s}
      - {converge: one-leader, within: 5s, id: promised-failover, informational: true}

  - id: leader-stopped
    title: A leader that is asked to end hands over within two seconds
    description: "Look at the end of the leadership coordinator: it gives its lease back, and the others notice."
    steps:
      - {fault: stop, id: deployment, target: {role: leader}, hold: 6s}
    objectives:
      - {converge: one-leader, within: 2s}

  - id: leader-frozen
    title: A leader that freezes is replaced within eleven seconds, and steps down when it resumes
    description: "Look at whether a leader checks the end of its own lease before it acts as one."
    steps:
      - {fault: pause, id: freeze, target: {role: leader}, hold: 12s}
    objectives:
      # Samples take longer while a node is frozen. A second leader after it resumes is a flap, which the last objective limits.
      - {converge: one-leader, within: 11s, flaps: allowed}
      - {converge: one-leader, within: 5s, flaps: allowed, id: promised-failover, informational: true}
      # 360 ms of the 2 s after the node resumes. `tolerate` would also count the unanswered probes before that.
      - {stay: one-at-most, during: settle, tolerate: 0s, allowed: 18%, id: no-second-leader}

  - id: leader-again-and-again
    title: However often the leader changes, one node leads at most, and its fence token only grows
    description: >-
      Look at the store: a fence token that was given out once never comes again, and only one node holds the lease.
    steps:
      - repeat: 3
        steps:
          - {fault: kill, id: crash, target: {role: leader, count: 1}, hold: 12s} # a freeze has a known failure, see README.md
          - {until: all-alive, timeout: 20s}
    objectives:
      - {converge: one-leader, within: 10s}

  - id: node-lost
    title: When a node crashes, it is suspected within fourteen seconds and then marked as left, and the leader stays
    description: >-
      Look at the membership table: when a node that is not heard becomes suspect and then left, and whose word counts for
      when it was last seen.
    modules: [gossip]
    spread: 5s # nodes check for silent peers every 5 s
    steps:
      - {fault: kill, id: crash, target: {not_role: leader, count: 1}, hold: 30s}
    objectives: # a peer's older report can undo either mark at once, so the first mark counts
      - {converge: loss-is-known, within: 14s, settle: 0s, flaps: allowed}
      - {converge: marked-as-left, within: 28s, settle: 0s, flaps: allowed}
      - {stay: one-leader, during: hold}
      - {recover: all-alive, within: 6s, flaps: allowed}

  - id: node-joins
    title: A node that starts is known to all others within six seconds
    description: >-
      Look at the first round of gossip of a node that starts, and at what others do with a name that is new to them.
    modules: [gossip, bootstrap]
    steps:
      - {fault: stop, id: away, target: {not_role: leader, count: 1}, hold: 12s}
    objectives:
      - {recover: all-alive, within: 6s, flaps: allowed}
      - {recover: all-alive, within: 2s, id: promised-join, informational: true, flaps: allowed}

  - id: nodes-come-and-go
    title: While a quarter of the nodes leave and join, again and again, there is a leader, and in the end all know each other
    description: "Look at how members find each other again after several of their seeds were away."
    modules: [gossip, bootstrap, leadership]
    steps:
      - repeat: 3
        jitter: 1s
        steps:
          - {fault: stop, id: away, target: {share: 25%}, hold: 3s}
          - {wait: 2s}
    objectives:
      - {stay: one-leader, during: hold, tolerate: 5s}
      - {recover: all-alive, within: 10s, disturbance: optional, flaps: allowed} # the other nodes may not notice such a short absence

  - id: upgrade
    title: While all nodes are drained and restarted in turn, nobody leads for two seconds at most
    description: >-
      Look at what a drain does to the lease, and at whether a node that starts again is taken for the one that left.
    modules: [leadership, gossip, bootstrap]
    steps:
      - {fault: rolling-restart, id: upgrade, target: {share: 100%}, with: {pause: 2s, drain: first}}
    objectives:
      - {stay: one-leader, during: inject, tolerate: 2s}
      - {recover: all-alive, within: 10s, disturbance: optional, flaps: allowed}

  - id: lease-store-away-briefly
    title: While the store of the leases does not answer for a second, the leader stays
    description: "Look at how a leader treats a renewal that gets no answer while its lease still lasts."
    steps:
      - {fault: pause, id: store-away, target: {dependency: leases}, hold: 1s}
      - {wait: 5s}
    objectives:
      - {always: one-leader, tolerate: 500ms}

  - id: lease-store-away
    title: While the store of the leases is away for long, nobody leads; once it is back, one node does within two seconds
    description: >-
      Look at whether a leader whose lease is over steps down without the store, and at whether fence tokens outlive the
      store.
    steps:
      - {fault: kill, id: store-crashes, target: {dependency: leases}, hold: 12s}
    objectives:
      - {recover: one-leader, within: 2s}
      - {converge: no-leader, within: 10s, id: leader-steps-down, flaps: allowed}

  - id: lease-store-hangs
    title: While the store of the leases hangs for longer than a lease, nobody leads; afterwards, one node does within two seconds
    description: "Look at the timeout of a request to the store: the leader checks its lease only between two requests."
    steps:
      - {fault: pause, id: store-hangs, target: {dependency: leases}, hold: 14s}
    objectives:
      - {recover: one-leader, within: 2s}
      - {converge: no-leader, within: 12s, id: leader-steps-down, flaps: allowed}

  - id: clock-ahead
    title: A node whose clock is a minute ahead takes no lease from a living leader
    description: "Look at whose clock ends a lease: it must be the store's, not that of the node that wants it."
    steps:
      - {fault: clock-jump, id: ahead, target: {not_role: leader, count: 1}, with: {by: 1m}, hold: 8s}
    objectives:
      - {stay: leader-stays, during: hold}
      - {stay: one-leader, during: hold}

  - id: clock-was-ahead
    title: When the leader crashes after a clock was a minute ahead, another one leads within ten seconds all the same
    description: >-
      Look at who computes the end of a lease: one that a wrong clock wrote stays in the store when the clock is right
      again.
    steps:
      - {fault: clock-jump, id: ahead, target: {not_role: leader, count: 1}, with: {by: 1m}, hold: 8s}
      - {fault: kill, id: crash, target: {role: leader, count: 1}, hold: 12s}
    objectives:
      - {converge: one-leader, within: 10s, after: crash}

  - id: clock-behind
    title: A leader whose clock is set back by a minute leads on alone
    description: "Look at how a leader knows that its lease is over: by a clock that nobody sets, counted from when it asked."
    steps:
      - {fault: clock-jump, id: behind, target: {role: leader, count: 1}, with: {by: 1m, direction: back}, hold: 12s}
    objectives:
      - {stay: one-leader, during: hold}
      - {recover: one-leader, within: 2s, disturbance: optional}

  - id: certificate-replaced
    title: Nobody notices that a node got a new certificate in time
    description: "Look at whether the certificate is read again while the node runs, and at what its peers believe."
    modules: [transport, gossip]
    steps:
      - {fault: certificate-rotated, id: renewed, target: {not_role: leader, count: 1}, with: {reconnect: true}, hold: 20s}
    objectives:
      - {stay: all-alive, during: hold, tolerate: 6s}
      - {stay: certificate-reloaded, during: hold, tolerate: 12s}

  - id: certificate-expired
    title: A node whose certificate has expired is marked as left, and with a new one it is back within six seconds
    description: "Look at what is checked when a connection is made, on both ends."
    modules: [transport, gossip]
    steps:
      - {fault: certificate-expired, id: expired, target: {not_role: leader, count: 1}, with: {reconnect: true}, hold: 30s}
    objectives:
      - {converge: marked-as-left, within: 28s, settle: 0s, flaps: allowed}
      - {recover: all-alive, within: 6s, flaps: allowed}

  - id: quiet
    title: In two minutes in which nothing happens, healthy nodes are rarely suspected, and the leader stays
    description: "Look at the merge of what others report: a node's own, newer sight of a peer must win."
    modules: [gossip, leadership]
    steps: [{wait: 2m}]
    objectives:
      - {stay: all-alive, during: hold, allowed: 20%}
      - {stay: all-alive, during: hold, tolerate: 0s, id: promised-no-suspicion, informational: true}
      - {stay: one-leader, during: hold}
