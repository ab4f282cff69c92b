# Scenario tests. Each test simulates a behaviour of the system and checks the verdict. No real processes are started.
#   meshkit-chaos test chaos-scenarios.test.yaml --strict
version: 1
scenarios: chaos-scenarios.yaml

tests:
  - {scenario: follower-expired, world: {}, expect: pass}
  - {scenario: leader-expired, world: {leader back after: 1500ms}, expect: pass}
  - {scenario: rotated-unnoticed, world: {}, expect: pass}

  # Clients that validate certificates notice these faults, even if the cluster itself stays healthy.
  - {scenario: wrong-name-unnoticed, world: {}, expect: {verdict: fail, objective: stay-every-member}}
  - {scenario: authority-replaced-everywhere, world: {}, expect: {verdict: fail, objective: stay-writes}}

  # Clusters that recover too slowly or have an outage.
  - {scenario: leader-expired, world: {leader back after: 7s}, expect: {verdict: fail, objective: converge-writes}}
  - {scenario: follower-expired, world: {probes fail: {from: 1s, for: 3s}}, expect: {verdict: fail, objective: stay-writes}}
  - {scenario: rotated-unnoticed, world: {probes fail: {from: 1s, for: 3s}}, expect: {verdict: fail, objective: stay-every-member}}
  - name: the old certificate is still served
    scenario: rotated-unnoticed
    world: {probes fail: {from: 0s, for: 4s, probes: [reloaded]}}
    expect: {verdict: fail, objective: stay-reloaded}
