# Scenarios that need five members, so that two can fail. The etcd pack has the other scenarios.
version: 1
environment: etcd-5.yaml

defaults:
  owner: mesh-team
  severity: high
  modules: [leadership, replication]
  steady_state: {for: 2500ms, indicators: [one-leader, writes]}
  spread: 2s # vary the injection time, so that runs hit different points between two heartbeats
  rollback: {within: 20s}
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

scenarios:
  - id: two-cut-off
    title: Two members that are cut off together take no write with them
    steps:
      - {fault: partition, id: split, target: {not_role: leader, count: 2}, hold: 4s}
    objectives:
      - {stay: writes, during: hold, tolerate: 1500ms}

  - id: two-cut-off-apart
    title: Two members that are cut off from everybody, each alone, take no write with them
    steps:
      - {fault: partition, id: split, target: {not_role: leader, count: 2}, with: {sides: each}, hold: 4s}
    objectives:
      - {stay: writes, during: hold, tolerate: 1500ms}

  - id: leader-killed-behind-a-cut
    title: With one member cut off, a killed leader is still replaced within five seconds
    steps:
      - {fault: partition, id: cut, target: {not_role: leader, count: 1}}
      - {wait: 1s}
      - {fault: kill, id: crash, target: {role: leader}, hold: 7s}
      - {revert: cut}
    objectives:
      - {converge: writes, within: 5s, after: crash}
