version: 1
requirements:
  - {id: a}
  - {id: b, objectives: [x], runs: 2}
