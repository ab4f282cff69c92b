version: 1
indicators:
  leader: {promql: sum(etcd_server_is_leader), good: "== 1"}
  writes: {workload: numbers, good: ">= 0.9"}
defaults: {steady_state: {for: 2s, indicators: [leader]}}
scenarios:
  - id: leader-killed
    title: Writes succeed again after the leader crashes
    steps: [{fault: kill, target: {role: leader}, hold: 5s}]
    objectives: [{converge: writes, within: 5s}]
