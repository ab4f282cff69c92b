version: 1
requirements:
  - {id: all, scenarios: ["*"]}
