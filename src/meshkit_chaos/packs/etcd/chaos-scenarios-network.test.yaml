# Scenario tests. Each test simulates a behaviour of the system and checks the verdict. No real processes are started.
#   meshkit-chaos test chaos-scenarios-network.test.yaml --strict
version: 1
scenarios: chaos-scenarios-network.yaml

tests:
  # A healthy cluster, which replaces a lost leader in 1.5 seconds and has no other outage.
  - {scenario: leader-isolated, world: {leader back after: 1500ms}, expect: pass}
  - {scenario: leader-unheard, world: {leader back after: 1500ms}, expect: pass}
  - {scenario: leader-deaf, world: {leader back after: 1500ms}, expect: pass}
  - {scenario: follower-isolated, world: {}, expect: pass}
  - {scenario: bridged, world: {}, expect: pass}
  - {scenario: flapping, world: {}, expect: pass}
  - {scenario: leader-slow, world: {}, expect: pass}
  - {scenario: follower-lossy, world: {}, expect: pass}
  - {scenario: follower-corrupted, world: {}, expect: pass}
  - {scenario: leader-doubled, world: {}, expect: pass}
  - {scenario: leader-mixed-up, world: {}, expect: pass}
  - {scenario: follower-narrow, world: {}, expect: pass}
  - {scenario: worse-and-worse, world: {leader back after: 1500ms}, expect: pass}

  # A cluster that recovers too slowly.
  - {scenario: leader-isolated, world: {leader back after: 6s}, expect: {verdict: fail, objective: converge-writes}}
  - {scenario: leader-unheard, world: {leader back after: 6s}, expect: {verdict: fail, objective: converge-writes}}
  - {scenario: leader-deaf, world: {leader back after: 6s}, expect: {verdict: fail, objective: converge-writes}}
  - {scenario: worse-and-worse, world: {out of order: {from: 4s, for: 10s}}, expect: {verdict: fail, objective: converge-writes}}

  # A cluster that has an outage when the fault is reverted.
  - scenario: leader-isolated
    world: {leader back after: 1500ms, two leaders: {after: revert, for: 8s}}
    expect: {verdict: fail, objective: recover-one-leader}
  - scenario: leader-unheard
    world: {leader back after: 1500ms, two leaders: {after: revert, for: 8s}}
    expect: {verdict: fail, objective: recover-one-leader}
  - scenario: leader-deaf
    world: {leader back after: 1500ms, two leaders: {after: revert, for: 8s}}
    expect: {verdict: fail, objective: recover-one-leader}
  - name: a follower that comes back with a higher term, as without pre-vote
    scenario: follower-isolated
    world: {out of order: {after: revert, from: 500ms, for: 1s}}
    expect: {verdict: fail, objective: no-change-afterwards}
  - scenario: follower-isolated
    world: {two leaders: {after: revert, for: 8s}}
    expect: {verdict: fail, objective: recover-one-leader}

  # A cluster that loses its leader or rejects writes during a fault that should be harmless.
  - {scenario: follower-isolated, world: {out of order: {from: 500ms, for: 1s}}, expect: {verdict: fail, objective: stay-same-leader}}
  - {scenario: leader-slow, world: {out of order: {from: 500ms, for: 1s}}, expect: {verdict: fail, objective: stay-same-leader}}
  - {scenario: leader-doubled, world: {out of order: {from: 500ms, for: 1s}}, expect: {verdict: fail, objective: stay-same-leader}}
  - {scenario: leader-mixed-up, world: {out of order: {from: 500ms, for: 1s}}, expect: {verdict: fail, objective: stay-same-leader}}
  - {scenario: bridged, world: {probes fail: {from: 100ms, for: 3900ms}}, expect: {verdict: fail, objective: stay-writes}}
  - {scenario: flapping, world: {probes fail: {from: 200ms, for: 2s}}, expect: {verdict: fail, objective: stay-writes}}
  - {scenario: leader-slow, world: {probes fail: {from: 200ms, for: 2s}}, expect: {verdict: fail, objective: stay-writes}}
  - {scenario: follower-lossy, world: {probes fail: {from: 200ms, for: 2s}}, expect: {verdict: fail, objective: stay-writes}}
  - {scenario: follower-corrupted, world: {probes fail: {from: 200ms, for: 2s}}, expect: {verdict: fail, objective: stay-writes}}
  - {scenario: follower-narrow, world: {probes fail: {from: 200ms, for: 2s}}, expect: {verdict: fail, objective: stay-writes}}

  - name: two leaders
    scenario: leader-isolated
    world: {leader back after: 1s, two leaders: {from: 2s, for: 4s}}
    expect: {verdict: fail, objective: always-one-at-most}
