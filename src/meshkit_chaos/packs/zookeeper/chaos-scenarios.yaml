# Failures of ZooKeeper servers. Based on https://zookeeper.apache.org/doc/current/zookeeperAdmin.html
#   meshkit-chaos run --tag smoke
#   meshkit-chaos run
version: 1
environment: zookeeper.yaml

defaults:
  owner: mesh-team
  severity: high
  modules: [quorum]
  steady_state: {for: 2s, within: 30s, indicators: [one-leader, writes]}
  spread: 1s # vary the injection time, so that runs hit different points between two ticks
  rollback: {within: 60s, verify: [all-serving]}
  invariants:
    - {always: one-at-most, tolerate: 2s} # a leader that resumes steps down when it finds its followers gone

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
  - id: leader-killed
    title: When the leader crashes, writes are taken again within five seconds
    description: >-
      They notice at once, because connections break, and elect within a second. Look at initLimit (10 ticks) if they then take long: it
      bounds how long followers may copy what they lack.
    tags: [smoke]
    steps:
      - {fault: kill, id: crash, target: {role: leader}, hold: 6s}
    objectives:
      - {converge: writes, within: 5s}
      - {recover: one-leader, within: 1s, disturbance: optional}

  - id: leader-stopped
    title: When the leader is asked to end, writes are taken again within five seconds
    description: "It does not hand over: the others elect as after a crash."
    steps:
      - {fault: stop, id: deployment, target: {role: leader}, hold: 6s}
    objectives:
      - {converge: writes, within: 5s}

  - id: leader-frozen
    title: When the leader freezes, writes are taken again within eight seconds, and it follows once it thaws
    description: >-
      Look at tickTime (2000 ms, here 500) times syncLimit (5): so long followers wait for a leader that says nothing. With ZooKeeper's
      own example that is ten seconds.
    steps:
      - {fault: pause, id: freeze, target: {role: leader}, hold: 12s}
    objectives:
      - {converge: writes, within: 8s}
      - {recover: one-leader, within: 2s, disturbance: optional}

  - id: follower-killed
    title: When a follower crashes, no write fails, and it is back within fifteen seconds
    description: "Look at how many servers you have: of three, one may be away; of four, still one."
    steps:
      - {fault: kill, id: crash, target: {role: follower, count: 1}, hold: 4s}
    objectives:
      - {stay: writes, during: hold, tolerate: 1s}
      - {recover: all-serving, within: 15s}

  - id: majority-lost
    title: Without a majority there are no writes; once the crashed servers are back, they are taken within ten seconds
    description: "Look at initLimit (10 ticks), and at how long servers read their snapshots: snapCount (100000) decides how much is in the log."
    blast_radius: {members: 2}
    steps:
      - {fault: kill, id: crash, target: {role: follower, count: 2}, hold: 6s}
    objectives:
      - {recover: writes, within: 10s}

  - id: upgrade
    title: While all servers are restarted in turn, writes never pause for more than five seconds
    description: >-
      Look at what your deployment waits for: the next server may end when the last one has its mode again. Leave the leader for last,
      and there is one election only.
    steps:
      - fault: rolling-restart
        id: upgrade
        target: {share: 100%}
        between: {until: all-serving, timeout: 30s}
    objectives:
      - {stay: writes, during: inject, tolerate: 5s}
      - {recover: all-serving, within: 15s, disturbance: optional}
