# Failures of etcd members. Based on https://etcd.io/docs/v3.5/op-guide/failures/
#   meshkit-chaos run --tag smoke
#   meshkit-chaos run
version: 1
environment: etcd.yaml

defaults:
  owner: mesh-team
  severity: high
  modules: [leadership]
  steady_state: {for: 2s, within: 20s, indicators: [one-leader, writes]}
  spread: 1s # vary the injection time, so that runs hit different points between two heartbeats
  rollback: {within: 20s, verify: [all-healthy]}
  invariants:
    - {always: one-at-most, tolerate: 1s} # a leader that resumes steps down when it hears of its successor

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
      every: 200ms
      timeout: 500ms
      need: any
    description: a client that knows all members gets a write done within half a second
  all-healthy:
    probe:
      http: {url: "http://${member.host}:${member.port.client}/health", path: health, equals: "true"}
      every: 200ms
      timeout: 1s
      need: all
    description: every member has a leader and takes part
  same-leader:
    promql: etcd_server_leader_changes_seen_total
    kind: event
    description: no member sees the leader change
  one-at-most:
    promql: sum(etcd_server_is_leader)
    good: "<= 1"
    good_when_down: true
    description: no two members say that they lead

scenarios:
  - id: leader-killed
    title: When the leader crashes, writes are taken again within five seconds
    description: >-
      Look at --election-timeout (default 1000 ms): the others wait one to two of it before they stand for election, and again if votes are
      split. Until then there are no writes.
    tags: [smoke]
    steps:
      - {fault: kill, id: crash, target: {role: leader}, hold: 6s}
    objectives:
      - {converge: writes, within: 5s}
      - {recover: one-leader, within: 5s, disturbance: optional}

  - id: leader-stopped
    title: A leader that is asked to end hands over, and writes pause for a second at most
    description: >-
      Look at whether SIGTERM reaches etcd, and whether it is given time: it hands the lead to another member before it ends.
    steps:
      - {fault: stop, id: deployment, target: {role: leader}, hold: 4s}
    objectives:
      - {stay: writes, during: hold, tolerate: 1s}

  - id: leader-frozen
    title: When the leader freezes, writes are taken again within five seconds, and it follows once it thaws
    description: >-
      Look at --election-timeout (default 1000 ms); and at the clients: those that know only the frozen member wait for as long as they like.
    steps:
      - {fault: pause, id: freeze, target: {role: leader}, hold: 7s}
    objectives:
      - {converge: writes, within: 5s}
      - {recover: one-leader, within: 1s, disturbance: optional}

  - id: follower-killed
    title: A follower that crashes and comes back costs no write, and no leader
    description: >-
      Look at --pre-vote (on since 3.5): without it, a member that comes back can force an election.
    modules: [replication]
    steps:
      - {fault: kill, id: crash, target: {not_role: leader, count: 1}, hold: 4s}
    objectives:
      - {stay: writes, during: hold, tolerate: 1s}
      - {stay: same-leader, during: hold, tolerate: 0s}
      - {recover: all-healthy, within: 5s}

  - id: majority-lost
    title: Two crashed members of three stop all writes; once they are back, writes are taken within five seconds
    description: >-
      Look at --snapshot-count and the disks: members that come back read their log before they vote.
    modules: [replication]
    blast_radius: {members: 2}
    steps:
      - {fault: kill, id: crash, target: {not_role: leader, count: 2}, hold: 5s}
    objectives:
      - {recover: writes, within: 5s}

  - id: upgrade
    title: While all members are restarted in turn, writes never pause for more than three seconds
    description: >-
      A rolling upgrade needs no downtime where each member is healthy before the next one ends. Look at what your deployment waits
      for.
    modules: [leadership, replication]
    steps:
      - fault: rolling-restart
        id: upgrade
        target: {share: 100%}
        between: {until: all-healthy, timeout: 20s}
    objectives:
      - {stay: writes, during: inject, tolerate: 3s}
      - {recover: all-healthy, within: 5s, disturbance: optional}
