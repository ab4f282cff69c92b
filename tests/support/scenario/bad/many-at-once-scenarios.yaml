version: 1
enviroment: lab.yaml
indicators:
  one-leader: {promql: sum(etcd_server_is_leader), good: "== 1"}
scenarios:
  - id: Leader
    title: A killed leader is replaced
    steady_state: {for: 2s, indicators: [one-leader]}
    steps:
      - {fault: kill, id: leader-dies, target: {role: leader}, hold: 4s}
    objectives:
      - {converge: one-leader, within: 5s}
  - id: second
    title: Another
    steady_state: {for: 2, indicators: [one-leader]}
    steps: [{fault: kill, target: {role: leader}}]
    objectives: [{recover: one-leader, within: 5s}]
  - id: third
    title: A third
    steady_state: {for: 2s, indicators: [one-ledaer]}
    steps: [{fault: kil, target: {role: leader}}]
    objectives: [{recover: one-leader, within: 100ms}]
