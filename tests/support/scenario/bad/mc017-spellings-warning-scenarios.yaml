version: 1
indicators:
  one-leader: {promql: sum(etcd_server_is_leader), good: "== 1"}
defaults:
  owner: mesh-team
  steady_state: {for: 2s, indicators: [one-leader]}
scenarios:
  - id: leader-killed-1
    title: A killed leader is replaced
    tags: [smoke, Nightly]
    modules: [leadership]
    steps:
      - {fault: kill, id: leader-dies, target: {role: leader}, hold: 5s}
    objectives:
      - {converge: one-leader, within: 5s}
  - id: leader-killed-2
    title: A killed leader is replaced
    owner: MESH-TEAM
    tags: [nightly]
    modules: [Leadership]
    steps:
      - {fault: kill, id: leader-dies, target: {role: leader}, hold: 5s}
    objectives:
      - {converge: one-leader, within: 5s}
  - id: leader-killed-3
    title: A killed leader is replaced
    owner: Mesh Team
    tags: [night-ly]
    modules: [leader ship, leader_ship]
    steps:
      - {fault: kill, id: leader-dies, target: {role: leader}, hold: 5s}
    objectives:
      - {converge: one-leader, within: 5s}
