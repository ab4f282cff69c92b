# Scenario tests. Each test simulates a behaviour of the system and checks the verdict. No real processes are started.
#   meshkit-chaos test chaos-scenarios-fencing.test.yaml --strict
version: 1
scenarios: chaos-scenarios-fencing.yaml
probes: {one-leader: leader, no-late-writes: member}

tests:
  - {scenario: deposed-leader-writes, world: {leader back after: 4s}, expect: pass}
  - scenario: deposed-leader-writes
    world: {leader back after: 9s}
    expect: {verdict: fail, objective: converge-one-leader}
  - scenario: deposed-leader-writes
    world: {leader back after: 4s, probes fail: {after: revert, probes: [no-late-writes]}}
    expect: {verdict: fail, objective: always-no-late-writes}
