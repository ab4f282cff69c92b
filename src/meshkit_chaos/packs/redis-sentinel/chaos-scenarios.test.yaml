# Scenario tests. Each test simulates a behaviour of the system and checks the verdict. No real processes are started.
#   meshkit-chaos test --strict
version: 1
scenarios: chaos-scenarios.yaml
probes: {one-writer: leader, kept: member, watched: member}
roles: {sentinel: [sentinel-1, sentinel-2, sentinel-3], replica: [redis-2, redis-3]}
series: {'probe_success{probe="replicated"}': {good: 2, bad: 1}}

tests:
  - {scenario: primary-killed, world: {leader back after: 2s}, expect: pass}
  - {scenario: primary-killed, world: {leader back after: 7s}, expect: {verdict: fail, objective: converge-writes}}

  - {scenario: primary-stopped, world: {leader back after: 2s}, expect: pass}
  - {scenario: primary-stopped, world: {leader back after: 7s}, expect: {verdict: fail, objective: converge-writes}}

  - {scenario: primary-restarted, world: {leader back after: 400ms}, expect: pass}
  - name: it comes back empty, and the replicas copy that
    scenario: primary-restarted
    world: {leader back after: 400ms, probes fail: {after: revert, for: 9s, probes: [kept]}}
    expect: {verdict: fail, objective: recover-kept}
  - scenario: primary-restarted
    world: {leader back after: 8s}
    expect: {verdict: fail, objective: recover-writes}

  - name: the primary that thaws becomes a replica at once
    scenario: primary-frozen
    world: {leader back after: 2s}
    expect: pass
  - name: the primary that thaws goes on as a second one, as a real Sentinel lets it
    scenario: primary-frozen
    world: {leader back after: 2s, two leaders: {after: revert, for: 10s}}
    expect: {verdict: fail, objective: recover-one-writer}
  - scenario: primary-frozen
    world: {leader back after: 7s}
    expect: {verdict: fail, objective: converge-writes}

  - scenario: primary-frozen
    world: {leader back after: 2s, writes are lost: {after: revert, for: 2s}}
    expect: {verdict: fail, objective: consistent-pinned}

  - {scenario: sentinel-and-primary-killed, world: {leader back after: 2s}, expect: pass}
  - scenario: sentinel-and-primary-killed
    world: {leader back after: 7s}
    expect: {verdict: fail, objective: converge-writes}

  - {scenario: replica-killed, world: {leader back after: 0s}, expect: pass}
  - scenario: replica-killed
    world: {probes fail: {from: 200ms, for: 2s}}
    expect: {verdict: fail, objective: stay-one-writer}
  - scenario: replica-killed
    world: {leader back after: 0s, out of order: {after: revert, for: 7s}}
    expect: pass
  - scenario: replica-killed
    world: {leader back after: 0s, out of order: {after: revert, for: 12s}}
    expect: {verdict: fail, objective: recover-replicated}

  - {scenario: upgrade, world: {leader back after: 1s}, expect: pass}
  - scenario: upgrade
    world: {probes fail: {from: 500ms, for: 4s, probes: [one-writer]}}
    expect: {verdict: fail, objective: stay-writes}
  - scenario: upgrade
    world: {probes fail: {after: revert, for: 4s, probes: [kept]}}
    expect: {verdict: fail, objective: recover-kept}

  - name: two leaders
    scenario: primary-killed
    world: {leader back after: 1s, two leaders: {from: 2s, for: 18s}}
    expect: {verdict: fail, objective: always-one-at-most}
  - name: acknowledged writes are lost
    scenario: primary-killed
    world: {leader back after: 1s, writes are lost: {from: 3s, for: 1s}}
    expect: {verdict: fail, objective: consistent-numbers}
