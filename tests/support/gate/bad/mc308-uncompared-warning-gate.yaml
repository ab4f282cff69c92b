version: 1
regression: {baseline: {subject: {branch: main}}}
requirements:
  - {id: all, scenarios: ["*"]}
