# Removes members from the cluster and adds them back as new members, through etcd's membership API.
#   meshkit-chaos run --file chaos-scenarios-members.yaml
version: 1
environment: etcd-members.yaml

defaults:
  owner: mesh-team
  severity: high
  modules: [leadership, replication]
  steady_state: {for: 2500ms, indicators: [one-leader, writes]}
  spread: 2s # vary the injection time, so that runs hit different points between two heartbeats
  rollback: {within: 30s}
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
  # etcd removes a member only after the others have been connected for five seconds, which limits the replacement rate.
  - id: member-comes-and-goes
    title: While a member leaves and joins twice, writes never pause for more than three seconds
    steps:
      - {repeat: 2, every: 12s, steps: [{fault: membership-surge, id: surge, target: {names: [etcd-3]}, hold: 3s}]}
    objectives:
      - {stay: writes, during: hold, tolerate: 3s}
      - {recover: one-leader, within: 5s, disturbance: optional}

  - id: every-member-replaced
    title: Once each member was replaced by a new one, all are back and writes go on as before
    steps:
      - {fault: membership-surge, id: replaced, target: {share: 100%}, with: {pause: 1s}, hold: 2s}
    objectives:
      - {recover: one-leader, within: 5s, disturbance: optional}
      - {stay: writes, during: settle, tolerate: 1500ms}
