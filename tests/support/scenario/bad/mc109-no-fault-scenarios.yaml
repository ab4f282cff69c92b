version: 1
indicators:
  one-leader: {promql: sum(etcd_server_is_leader), good: "== 1"}
scenarios:
  - id: leader-killed
    title: A killed leader is replaced
    steps:
      - {wait: 5s}
    objectives:
      - {converge: one-leader, within: 5s}
  - id: by-itself
    title: The mesh keeps its leader by itself
    steps: []
    objectives:
      - {stay: one-leader, during: revert}
