version: 1
requirements:
  - {id: a, scenarios: [x]}
  - {id: a, scenarios: [y]}
