# Texts as files of Prometheus rules have them: in blocks, whose last line end is not of them.
version: 1
indicators:
  few-errors:
    promql: |
      sum(mesh_errors)
        /
      sum(mesh_requests)
    good: "<= 0.01"
  noted:
    promql: |
      sum(mesh_ready)  # those that answer
        / 3
    good: "== 1"
scenarios:
  - id: one-killed
    title: |
      A killed member is back within three seconds
    owner: >
      mesh-team
    steady_state: {for: 2s, indicators: [few-errors, noted]}
    steps: [{fault: kill, target: {count: 1}, hold: 2s}]
    objectives: [{recover: few-errors, within: 3s}]
