version: 1
scenarios: chaos-scenarios.yaml
tests:
  - scenario: leader-killed
    world:
      scrapes fail: {members: [etdc-1]}
      probes fail: [{probes: [write]}]
      member dies: {at: 1s, member: etcd-9}
      roles: {leeder: [etcd-1], leader: [etcd-7]}
    expect: pass
