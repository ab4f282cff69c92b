version: 1
indicators:
  one-leader: {promql: sum(etcd_server_is_leader), good: "== 1"}
  writes: {probe: {command: [write-something], every: 1s}}
defaults:
  steady_state: {for: 2s, indicators: [one-leader, writes]}
scenarios:
  - id: leader-killed
    title: A new leader is elected
    steps: [{fault: kill, target: {role: leader}, hold: 4s}]
    objectives: [{converge: one-leader, within: 3s}]
  - id: leader-paused
    title: Writes go on
    steady_state: {for: 500ms, indicators: [one-leader]}
    steps: [{fault: pause, target: {role: leader}, hold: 4s}]
    objectives: [{converge: writes, within: 3s}]
