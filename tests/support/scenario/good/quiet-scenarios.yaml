# A scenario without a fault: the mesh is only watched.
version: 1
indicators:
  one-leader: {promql: sum(etcd_server_is_leader), good: "== 1"}
scenarios:
  - id: by-itself
    title: The mesh keeps its leader when nobody touches it
    steps:
      - {wait: 2m}
    objectives:
      - {stay: one-leader, during: hold, allowed: 1%}
