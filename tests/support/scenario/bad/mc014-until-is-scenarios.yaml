version: 1
indicators:
  one-leader: {promql: sum(etcd_server_is_leader), good: "== 1"}
scenarios:
  - id: leader-killed
    title: A killed leader is replaced
    steady_state: {for: 2s, indicators: [one-leader]}
    blast_radius: {members: 2}
    steps:
      - {until: one-leader, is: worse, timeout: 5s}
      - {fault: kill, target: {role: leader}, hold: 5s}
    objectives:
      - {converge: one-leader, within: 5s}
