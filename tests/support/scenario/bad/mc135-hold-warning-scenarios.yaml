version: 1
indicators:
  one-leader: {promql: sum(etcd_server_is_leader), good: "== 1"}
defaults:
  steady_state: {for: 2s, indicators: [one-leader]}
scenarios:
  - id: restarted
    title: Nothing is held, and nobody waits
    steps: [{wait: 1s}, {fault: restart, target: {role: leader}}]
    objectives: [{stay: one-leader, during: hold}]
  - id: undone-at-once
    title: It is undone as soon as it is there
    steps: [{fault: kill, id: it, target: {role: leader}}, {revert: it}]
    objectives: [{stay: one-leader, during: hold}]
  - id: waited
    title: The wait behind a restart is a hold
    steps: [{fault: restart, target: {role: leader}}, {wait: 5s}]
    objectives: [{stay: one-leader, during: hold}]
  - id: left-to-the-rollback
    title: It is held until the run undoes it
    steps: [{fault: kill, target: {role: leader}}]
    objectives: [{stay: one-leader, during: hold}]
  - id: one-after-another
    title: Time passes between two
    steps: [{repeat: 2, every: 5s, steps: [{fault: restart, target: {role: leader}}]}]
    objectives: [{stay: one-leader, during: hold}]
