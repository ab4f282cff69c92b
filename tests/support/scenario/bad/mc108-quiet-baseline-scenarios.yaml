version: 1
indicators:
  one-leader: {promql: sum(etcd_server_is_leader), good: "== 1"}
scenarios:
  - id: by-itself
    title: The mesh keeps its leader by itself
    steady_state: {for: 2s, indicators: [one-leader]}
    steps:
      - {wait: 2m}
    objectives:
      - {stay: one-leader, during: baseline}
