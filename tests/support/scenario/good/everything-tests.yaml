# Every key of the test grammar once.
version: 1
scenarios: chaos-scenarios.yaml
environment: etcd-lab.yaml
series:
  mesh_shards_owned: {good: 12, bad: 9}
  'mesh_errors_total{code="500"}': {rises: {good: 0, bad: 50}, by: each}
roles: {leader: [etcd-1]}
probes: {writes: mesh}
tests:
  - name: all at once
    scenario: leader-killed
    world:
      leader back after: 3s
      members back after: 500ms
      lease: {for: 8s, renewed: 5s}
      out of order: [{from: 6s, for: 500ms}, {from: 1s, after: revert, for: 200ms}]
      two leaders: {from: 1s, for: 2s}
      metrics vanish: {from: 1s, for: 4s, names: [etcd_server_is_leader]}
      metrics are NaN: {from: 7s, for: 200ms}
      metrics freeze: {after: start, for: 1s}
      scrapes fail: {from: 1s, for: 1s, members: [etcd-2]}
      probes fail: {from: 0s, for: 2s, probes: [writes]}
      member dies: [{at: 2s, member: etcd-3}, {at: 0s, after: revert}]
      fault: works
      rollback: hangs
      roles: {leader: [etcd-1, etcd-2]}
      probes: {writes: member}
      series:
        mesh_is_coordinator: {leader: 1, others: 0}
        mesh_queue: {good: 3, steps: {0s: 40, 2s: NaN, 3s: absent, 5s: 3.5}, by: each}
    expect:
      verdict: fail
      objective: [converge-one-leader, writes-come-back]
      objectives: {recover-one-leader: pass}
      environment: dirty
      outcome: completed
      says: over the limit
  - {world: {leader back after: never}, expect: {environment: clean}}
  - {record: runs/leader-killed/001, scenario: leader-killed, expect: fail}
