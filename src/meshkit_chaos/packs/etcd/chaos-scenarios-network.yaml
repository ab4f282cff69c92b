# Network faults between etcd members. Based on https://etcd.io/docs/v3.5/op-guide/failures/
#   meshkit-chaos run --file chaos-scenarios-network.yaml
# Clients can reach every member, even a member that is partitioned from the others.
version: 1
environment: etcd-network.yaml

defaults:
  owner: mesh-team
  severity: high
  modules: [leadership, replication]
  steady_state: {for: 2500ms, indicators: [one-leader, writes]}
  spread: 2s # vary the injection time, so that runs hit different points between two heartbeats
  rollback: {within: 20s}
  invariants:
    - {always: one-at-most, tolerate: 2500ms} # a partitioned leader steps down after two election timeouts at most
  guard_rails: [{indicator: writes, bad_for: 15s}]

indicators:
  one-leader:
    promql: sum(etcd_server_is_leader)
    good: "== 1"
    description: exactly one member says that it leads
  writes:
    probe:
      writes: true
      http:
        method: POST
        url: http://${member.host}:${member.port.client}/v3/kv/put
        body: '{"key": "Y2hhb3M=", "value": "MQ=="}'
      every: 400ms
      timeout: 1s
      need: any
    description: some member takes a write within a second
  same-leader:
    promql: etcd_server_leader_changes_seen_total
    kind: event
    description: no member sees the leader change
  one-leader-for-most:
    promql: etcd_server_leader_changes_seen_total
    kind: event
    good: "<= 1"
    description: at most one member sees a leader anew, as one does that was cut off
  one-at-most:
    promql: sum(etcd_server_is_leader)
    good: "<= 1"
    good_when_down: true
    description: no two members say that they lead

scenarios:
  - id: leader-isolated
    title: When the leader is cut off, the others have a leader within five seconds
    description: >-
      Look at --election-timeout (default 1000 ms): the others wait one to two of it, and the old leader steps down once it has heard
      nobody for as long.
    steps:
      - {fault: partition, id: cut, target: {role: leader}, hold: 7s}
    objectives:
      - {converge: writes, within: 5s}
      - {recover: one-leader, within: 5s, disturbance: optional}

  - id: leader-unheard
    title: When nobody hears the leader any more, another one leads within five seconds
    description: >-
      Look at --heartbeat-interval (default 100 ms) and --election-timeout (default 1000 ms): the others hear no heartbeat and elect.
    steps:
      - {fault: partition, id: mute, target: {role: leader}, with: {way: out}, hold: 7s}
    objectives:
      - {converge: writes, within: 5s}
      - {recover: one-leader, within: 5s, disturbance: optional}

  - id: leader-deaf
    title: When the leader hears nobody any more, another one leads within five seconds
    description: >-
      Look at --election-timeout (default 1000 ms): a leader that hears no answer for so long steps down; only then the others elect.
    steps:
      - {fault: partition, id: deaf, target: {role: leader}, with: {way: in}, hold: 7s}
    objectives:
      - {converge: writes, within: 5s}
      - {recover: one-leader, within: 5s, disturbance: optional}

  - id: follower-isolated
    title: A follower that was cut off comes back without a change of leader
    description: >-
      Look at --pre-vote (on since 3.5): without it, the member comes back with a higher term, and the healthy leader steps
      down.
    steps:
      - {fault: partition, id: cut, target: {not_role: leader, count: 1}, hold: 4s}
    objectives:
      - {stay: same-leader, during: hold, tolerate: 0s}
      - {stay: one-leader-for-most, during: settle, tolerate: 0s, id: no-change-afterwards}
      - {recover: one-leader, within: 5s, disturbance: optional}

  - id: bridged
    title: A leader that only one member still connects with the rest goes on leading
    description: >-
      Look at the links between members: the leader needs a majority that it reaches itself, whoever else talks to whom.
    steps:
      - {fault: partition, id: split, target: {role: leader}, with: {bridges: 1}, hold: 4s}
    objectives:
      - {stay: writes, during: hold, tolerate: 3s}

  - id: flapping
    title: A follower whose link comes and goes does not block writes through the others
    description: >-
      Look at --pre-vote (on since 3.5), and at how long followers take to catch up.
    steps:
      - {repeat: 3, every: 1500ms, steps: [{fault: partition, id: flap, target: {not_role: leader, count: 1}, hold: 700ms}]}
    objectives:
      - {stay: writes, during: hold, tolerate: 1500ms}

  - id: leader-slow
    title: A leader whose packets are 60 ms late goes on leading
    description: >-
      Look at --heartbeat-interval (default 100 ms) and --election-timeout (default 1000 ms): etcd asks for ten times the way there and back,
      at least.
    steps:
      - {fault: latency, id: far, target: {role: leader}, with: {delay: 60ms, jitter: 10ms}, hold: 4s}
    objectives:
      - {stay: same-leader, during: hold, tolerate: 0s}
      - {stay: writes, during: hold, tolerate: 1500ms}

  - id: follower-lossy
    title: A follower that loses every fourth packet, in bursts, does not block writes through the others
    description: >-
      Look at what the others wait for: a majority is enough for a write.
    steps:
      - {fault: packet-loss, id: lossy, target: {not_role: leader, count: 1}, with: {loss: 25%, burst: 3}, hold: 4s}
    objectives:
      - {stay: writes, during: hold, tolerate: 1500ms}

  - id: follower-corrupted
    title: Spoilt packets of a follower harm no write
    description: >-
      Look at network cards that check no sums: TCP throws spoilt packets away, and sends them again.
    steps:
      - {fault: corruption, id: spoilt, target: {not_role: leader, count: 1}, with: {share: 20%}, hold: 4s}
    objectives:
      - {stay: writes, during: hold, tolerate: 1500ms}

  - id: leader-doubled
    title: A leader whose packets come twice goes on leading
    description: >-
      Look at anything between members that is not plain TCP.
    steps:
      - {fault: duplication, id: twice, target: {role: leader}, with: {share: 30%}, hold: 3s}
    objectives:
      - {stay: same-leader, during: hold, tolerate: 0s}

  - id: leader-mixed-up
    title: A leader whose packets overtake each other goes on leading
    description: >-
      Look at anything between members that is not plain TCP.
    steps:
      - {fault: reordering, id: mixed, target: {role: leader}, with: {share: 30%, delay: 10ms}, hold: 3s}
    objectives:
      - {stay: same-leader, during: hold, tolerate: 0s}

  - id: follower-narrow
    title: A follower on a narrow link does not block writes through the others
    description: >-
      Look at --snapshot-count: a follower that is far behind is sent everything, on the same narrow link.
    steps:
      - {fault: bandwidth, id: narrow, target: {not_role: leader, count: 1}, with: {rate: 32kbit}, hold: 4s}
    objectives:
      - {stay: writes, during: hold, tolerate: 1500ms}

  - id: worse-and-worse
    title: On a link that grows slower, a leader can still be replaced
    description: >-
      Look at --election-timeout (default 1000 ms): it must be ten times the way there and back between the farthest members.
    blast_radius: {members: 2}
    timeout: 2m
    steps:
      - fault: latency
        id: slower
        target: {not_role: leader, count: 1}
        with: {delay: 5ms}
        ramp: {parameter: delay, to: 50ms, over: 3s, steps: 5}
      - {fault: kill, id: crash, target: {role: leader}, hold: 7s}
      - {revert: slower}
    objectives:
      - {converge: writes, within: 5s, after: crash}
