version: 1
indicators:
  one-leader: {promql: sum(etcd_server_is_leader), good: "== 1"}
defaults:
  steady_state: {for: 2s, indicators: [one-leader]}
  repeats: {up_to: 3, fail_at: 2}
scenarios:
  - id: leader-killed
    title: A killed leader is replaced
    steps: [{fault: kill, target: {role: leader}, hold: 5s}]
    objectives: [{converge: one-leader, within: 5s}]
  - id: leader-paused
    title: A frozen leader is replaced, wherever in its lease it is
    spread: 10s
    steps: [{fault: pause, target: {role: leader}, hold: 5s}]
    objectives: [{converge: one-leader, within: 5s}]
  - id: leader-restarted
    title: A leader that restarts at a known moment is replaced
    spread: 0s
    repeats: {up_to: 5}
    steps: [{fault: restart, target: {role: leader}}]
    objectives: [{converge: one-leader, within: 5s}]
