# Measures what clients experience when etcd loses its leader. Build the load generator first:
#   meshkit-chaos native build --env etcd-load.yaml --out native-build --allow-commands
#   meshkit-chaos run --built native-build
version: 1
environment: etcd-load.yaml

defaults:
  owner: mesh-team
  severity: high
  modules: [leadership]
  steady_state: {for: 3s, indicators: [one-leader, availability]}
  spread: 2s # vary the injection time, so that runs hit different points between two heartbeats
  rollback: {within: 20s}
  guard_rails: [{indicator: availability, bad_for: 30s}]

indicators:
  one-leader:
    promql: sum(etcd_server_is_leader)
    good: "== 1"
    description: exactly one member says that it leads
  availability:
    promql: min(mesh_load_availability{member="load"})
    good: ">= 0.99"
    description: of the requests that ended in the last second, this share was answered well

scenarios:
  - id: leader-killed-under-load
    title: When the leader is killed, clients are served again within six seconds
    tags: [native]
    prerequisites:
      - members: ">= 3"
      - {indicator: availability, within: 10s}
    steps:
      - {fault: kill, id: leader-dies, target: {role: leader}, hold: 8s}
    objectives:
      - {converge: one-leader, within: 5s}
      - {converge: availability, within: 6s}
      - {stay: availability, during: baseline, allowed: 0%}

  - id: leader-paused-under-load
    title: When the leader freezes, clients are served again within six seconds, and stay served when it thaws
    tags: [native]
    steps:
      - {fault: pause, id: leader-freezes, target: {role: leader}, hold: 6s}
    objectives:
      - {converge: availability, within: 6s}
      - {recover: availability, within: 3s, disturbance: optional}
