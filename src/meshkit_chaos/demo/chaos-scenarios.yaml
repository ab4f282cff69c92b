# Tests how quickly a cluster recovers from losing its leader. Run with: meshkit-chaos run --file chaos-scenarios.yaml
version: 1
environment: etcd-lab.yaml

defaults:
  owner: mesh-team
  severity: high
  modules: [leadership]
  steady_state: {for: 2s, indicators: [one-leader, writes]}
  rollback: {within: 20s}
  guard_rails: [{indicator: writes, bad_for: 20s}]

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
        body: '{"key": "aw==", "value": "dg=="}'
      every: 100ms
      timeout: 500ms
      need: any
    description: at least one member accepts a write

scenarios:
  - id: leader-killed
    title: A killed leader is replaced within five seconds
    tags: [smoke]
    prerequisites:
      - members: ">= 3"
      - {indicator: one-leader, within: 10s}
    steps:
      - {fault: kill, id: leader-dies, target: {role: leader}, hold: 5s}
    objectives:
      - {converge: one-leader, within: 5s}
      - {recover: one-leader, within: 5s, disturbance: optional}
      - {converge: writes, id: writes-come-back, within: 5s}
      - {stay: writes, during: baseline, allowed: 1%}

  - id: leader-paused
    title: A frozen leader is replaced within five seconds, and steps down when it thaws
    tags: [smoke]
    description: >-
      A member that was frozen still believes that it leads. Once thawed it must learn otherwise: two leaders at once would be
      seen as a bad value after the revert.
    steps:
      - {fault: pause, id: leader-freezes, target: {role: leader}, hold: 5s}
    objectives:
      - {converge: one-leader, within: 5s, flaps: allowed} # the next objective limits how long the thawed member still leads
      - {recover: one-leader, within: 3s, disturbance: optional}

  - id: majority-killed
    title: When the majority comes back, the mesh works again within ten seconds
    blast_radius: {members: 2}
    steps:
      - {fault: kill, id: majority-dies, target: {count: 2}, hold: 3s}
    objectives:
      - {recover: one-leader, within: 10s}
      - {recover: writes, within: 10s}

  - id: leader-back-in-half-a-second
    title: A killed leader is replaced within half a second
    tags: [expected-to-fail]
    description: >-
      etcd waits one second before it misses its leader, so it cannot meet this. The scenario shows what a missed objective
      looks like.
    steps:
      - {fault: kill, id: leader-dies, target: {role: leader}, hold: 3s}
    objectives:
      - {converge: one-leader, within: 500ms}
