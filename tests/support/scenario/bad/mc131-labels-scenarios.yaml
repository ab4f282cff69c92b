version: 1
environment: etcd-lab.yaml
indicators:
  shards: {promql: 'sum by (stat) (mesh_shards{sate="ok"})', good: "== 12"}
  lost: {promql: 'sum(mesh_shards{state="lots"})', good: "== 0"}
  lag: {promql: max(mesh_lag), good: "<= 1"}
scenarios:
  - id: leader-killed
    title: A killed leader is replaced
    steady_state: {for: 2s, indicators: [shards, lost, lag]}
    steps: [{fault: kill, target: {role: leader}, hold: 5s}]
    objectives: [{converge: shards, within: 5s}]
