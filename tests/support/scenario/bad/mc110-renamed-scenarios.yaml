version: 1
indicators:
  one-leader: {promql: sum(etcd_server_is_leader), good: "== 1"}
defaults:
  steady_state: {for: 2s, indicators: [one-leader]}
scenarios:
  - id: leader-killed
    was: leader-killed
    title: A killed leader is replaced
    steps:
      - {fault: kill, id: leader-dies, target: {role: leader}, hold: 5s}
    objectives:
      - {converge: one-leader, within: 5s}
  - id: leader-lost
    was: leader-crashed
    title: A lost leader is replaced
    steps:
      - {fault: kill, id: leader-dies, target: {role: leader}, hold: 5s}
    objectives:
      - {converge: one-leader, within: 5s}
  - id: leader-gone
    was: leader-crashed
    title: A gone leader is replaced
    steps:
      - {fault: kill, id: leader-dies, target: {role: leader}, hold: 5s}
    objectives:
      - {converge: one-leader, within: 5s}
