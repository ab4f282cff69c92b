# Scenario tests. Each test simulates a behaviour of the system and checks the verdict. No real processes are started.
#   meshkit-chaos test chaos-scenarios-data.test.yaml --strict
version: 1
scenarios: chaos-scenarios-data.yaml
probes: {all-healthy: member}

tests:
  - {scenario: follower-frozen, world: {}, expect: pass}
  - name: a read returns an old value
    scenario: follower-frozen
    world: {reads are stale: {from: 3s, for: 1s}}
    expect: {verdict: fail, objective: consistent-register}

  - {scenario: leaders-killed, world: {leader back after: 1500ms}, expect: pass}
  - name: acknowledged keys are lost
    scenario: leaders-killed
    world: {leader back after: 1500ms, writes are lost: {from: 2s, for: 1s}}
    expect: {verdict: fail, objective: consistent-numbers}
  - name: acknowledged writes are lost
    scenario: leaders-killed
    world: {leader back after: 1500ms, writes are lost: {from: 2s, for: 1s}}
    expect: {verdict: fail, objective: consistent-register}

  - {scenario: leaders-frozen, world: {leader back after: 1500ms}, expect: pass}
