# Network partitions between ZooKeeper servers. Clients can still reach every server.
#   meshkit-chaos run --file chaos-scenarios-network.yaml     needs root, or user namespaces
version: 1
environment: zookeeper-network.yaml

defaults:
  owner: mesh-team
  severity: high
  modules: [quorum]
  steady_state: {for: 2s, within: 30s, indicators: [one-leader, writes]}
  spread: 1s # vary the injection time, so that runs hit different points between two ticks
  rollback: {within: 60s, verify: [all-serving]}
  invariants:
    - {always: one-at-most, tolerate: 4s} # a partitioned leader steps down after syncLimit

indicators:
  one-leader:
    probe:
      tcp: {address: "${member.host}:${member.port.client}", send: "srvr\n", expect: "Mode: leader"}
      timeout: 500ms
    promql: sum(probe_success{probe="one-leader"})
    good: "== 1"
    description: exactly one server says that it leads
  writes:
    probe:
      writes: true
      tcp:
        address: ${member.host}:${member.port.client}
        send: ${var.session}${var.node}${var.end}
        expect: /chaos0
        until: /chaos0
        binary: true
      every: 400ms
      timeout: 1s
    description: a client that knows all servers opens a session and writes within a second
  all-serving:
    probe:
      tcp: {address: "${member.host}:${member.port.client}", send: "srvr\n", expect: "Mode: "}
      timeout: 500ms
      need: all
    description: every server belongs to the quorum, and serves clients
  one-at-most:
    promql: sum(probe_success{probe="one-leader"})
    good: "<= 1"
    good_when_down: true
    description: no two members say that they lead

scenarios:
  - id: leader-cut-off
    title: When the leader is cut off, another one leads within eight seconds, and never beside it
    description: >-
      Look at tickTime (2000 ms, here 500) times syncLimit (5): so long a leader waits for a majority that says nothing, and followers for
      their leader. Then it serves nobody until it follows.
    steps:
      - {fault: partition, id: cut, target: {role: leader}, hold: 12s}
    objectives:
      - {converge: one-leader, within: 8s}
      - {converge: writes, within: 8s, disturbance: optional}
      - {recover: all-serving, within: 15s}

  - id: follower-cut-off
    title: A follower that is cut off costs no write and no leader, and is back within fifteen seconds
    description: "Look at initLimit (10 ticks): so long it may take to copy what it missed."
    steps:
      - {fault: partition, id: cut, target: {role: follower, count: 1}, hold: 8s}
    objectives:
      - {stay: writes, during: hold, tolerate: 1s}
      - {stay: one-leader, during: hold, tolerate: 500ms}
      - {recover: all-serving, within: 15s}
