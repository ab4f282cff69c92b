# Every key that a scenario document may have.
version: 1
environment: everything-environment.yaml
defaults:
  owner: mesh-team
  severity: high
  tags: [nightly]
  modules: [leadership]
  steady_state: {for: 1s, indicators: [one-leader]}
  guard_rails: [{indicator: answers, bad_for: 20s}]
  rollback: {within: 10s, verify: [one-leader]}
  repeats: {up_to: 3, fail_at: 2}
  spread: 10s
  blast_radius: {members: 2, share: 70%}
indicators:
  one-leader: {promql: sum(mesh_is_leader), good: "== 1", kind: state, description: one member leads}
  changes: {promql: mesh_changes_total, kind: event}
  busy: {promql: "sum(rate(mesh_requests_total[1s]))", good: between 1 and 1e6}
  answers:
    probe:
      http:
        url: http://${member.host}:${member.port.client}/
        method: POST
        body: '{"name": "${member.name}"}'
        headers: {Accept: application/json}
        status: [200, 204]
        path: header.id
        equals_path: id
      every: 100ms
      timeout: 1s
      need: majority
  latency:
    probe: {tcp: {address: "${member.host}:${member.port.client}"}}
    promql: max(probe_duration_seconds{probe="latency"})
    good: "<= 0.5"
  healthy:
    probe: {command: [meshctl, health, "${member.name}"], every: 1s, need: all}
scenarios:
  - id: everything
    title: Everything can be said
    description: |
      More than one line
      of text.
    tags: [nightly, all]
    owner: other-team
    severity: critical
    modules: [replication]
    prerequisites:
      - {members: "== 3"}
      - {members: ">= 1", role: voter}
      - {indicator: one-leader, within: 3s}
      - {check: {command: [meshctl, ready]}, name: the mesh is ready, within: 4s}
      - {check: {tcp: {address: "${member.host}:${member.port.client}"}}}
    steady_state: {for: 2s, within: 20s, indicators: [one-leader, answers]}
    steps:
      - {fault: kill, id: leader-dies, target: {role: leader}, hold: 2s}
      - {wait: 500ms, id: a-breath}
      - {until: one-leader, timeout: 5s, or_go_on: true, id: led-again}
      - {fault: pause, target: {names: [one, two], not_role: leader, count: 1}}
      - {revert: fault-4, id: thaw}
      - id: two-at-once
        parallel:
          - {fault: restart, target: {}}
          - [{wait: 1s}, {fault: pause, target: {share: 30%}, hold: 1m}]
      - {fault: rolling-restart, target: {count: 1}, between: {until: answers, is: good, timeout: 5s}}
    objectives:
      - converge: one-leader
        within: 5s
        id: led
        settle: 0s
        after: leader-dies
        onset_within: 8s
        disturbance: optional
        flaps: allowed
        informational: true
      - {recover: one-leader, within: 10s, after: leader-dies}
      - {stay: answers, during: baseline, allowed: 1%, tolerate: 400ms, id: calm}
      - {stay: changes, during: baseline}
      - {stay: busy, during: hold, allowed: 0.5, informational: true}
      - {stay: latency, during: settle}
      - {stay: healthy, during: verify}
    rollback: {within: 20s, verify: [one-leader, answers]}
    guard_rails: []
    repeats: {up_to: 5, fail_at: 1}
    blast_radius: {members: 2}
    timeout: 10m
  - id: little
    title: Almost everything has a default
    steps:
      - {fault: kill, target: {role: leader}, hold: 5s}
    objectives:
      - {converge: one-leader, within: 5s}
