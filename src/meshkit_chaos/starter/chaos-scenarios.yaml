# Chaos experiments, and the objectives (SLOs) that your system must meet when members fail.
#   meshkit-chaos lint    check this file
#   meshkit-chaos test    test the scenarios in simulation
#   meshkit-chaos run     inject the faults and get a verdict
version: 1
environment: ENVIRONMENT

defaults:
  steady_state: {for: 2s, within: 20s, indicators: [one-leader, writes]}
  rollback: {within: 20s}
  spread: 10s # vary the injection time within this window. Make it longer than your system's longest cycle, such as a lease.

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
    steps:
      - {fault: kill, id: leader-dies, target: {role: leader}, hold: 6s} # longer than the limits, so that the restart cannot cause a pass
    objectives:
      - {converge: one-leader, within: 5s}
      - {converge: writes, within: 5s}
