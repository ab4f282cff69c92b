version: 1
requirements:
  - {id: a, scenarios: [x], mode: shadow}
