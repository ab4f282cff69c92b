version: 1
requirements:
  - {id: a, scenarios: [x], regression: on}
regression: {false_alarms: 1%, baseline: {subject: {branch: main}}}
