version: 1
requirements:
  - {id: a, scenarios: [x], runs: 5, regression: on}
