version: 1
environment: mesh.yaml
indicators:
  one-leader: {promql: sum(mesh_leads), good: "== 1"}
scenarios:
  - id: leader-killed
    title: When the leader crashes, another one leads
    modules: [leadership]
    steady_state: {for: 600ms, within: 10s, indicators: [one-leader]}
    spread: 100ms
    steps:
      - {fault: kill, target: {role: leader}, hold: 1500ms}
    objectives:
      - {converge: one-leader, within: 900ms, settle: 400ms, disturbance: optional}
