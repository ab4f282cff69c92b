version: 1
indicators:
  has-leader: {rules: no-such-rules.yaml, alert: NoLeader}
scenarios:
  - id: killed
    title: The members keep a leader
    steady_state: {for: 2s, indicators: [has-leader]}
    steps: [{fault: kill, target: {count: 1}, hold: 5s}]
    objectives: [{stay: has-leader, during: hold}]
