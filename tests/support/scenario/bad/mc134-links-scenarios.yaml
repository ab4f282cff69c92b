version: 1
indicators:
  one-leader: {promql: sum(etcd_server_is_leader), good: "== 1"}
defaults:
  steady_state: {for: 2s, indicators: [one-leader]}
scenarios:
  - id: leader-slow
    title: A slow leader is replaced
    steps:
      - {fault: latency, target: {role: leader}, with: {delay: 2s}, hold: 9s}
    objectives:
      - {converge: one-leader, within: 5s}
  - id: two-at-once
    title: Two members are away for good
    blast_radius: {members: 1}
    steps:
      - {fault: kill, id: first, target: {count: 1}}
      - {fault: kill, id: second, target: {count: 1}, hold: 5s}
    objectives:
      - {converge: one-leader, within: 5s}
