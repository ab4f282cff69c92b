# Scenario tests. Each test simulates a behaviour of the system and checks the verdict. No real processes are started.
#   meshkit-chaos test chaos-scenarios.test.yaml --strict
version: 1
scenarios: chaos-scenarios.yaml

tests:
  - {scenario: rotated-by-a-signal, world: {}, expect: pass}
  - {scenario: rotated-by-a-signal, world: {probes fail: {from: 1s, for: 3s}}, expect: {verdict: fail, objective: stay-healthy}}
  - {scenario: expired-unnoticed, world: {}, expect: {verdict: fail, objective: stay-healthy}}
  - name: the old certificate is still served
    scenario: rotated-by-a-signal
    world: {probes fail: {from: 0s, for: 4s, probes: [reloaded]}}
    expect: {verdict: fail, objective: stay-reloaded}
