version: 1
match: comit
mode: off
requirements:
  - {id: a, scenarios: [x], runs: 0, fresh: 36, regression: yes}
