# Scenario tests. Each test simulates a behaviour of the system and checks the verdict. No real processes are started.
#   meshkit-chaos test chaos-scenarios-data.test.yaml --strict
version: 1
scenarios: chaos-scenarios-data.yaml
probes: {writes: leader}
series:
  'probe_success{probe="replicas"}': {good: 2, bad: 1}

tests:
  - {scenario: rows-after-crash, world: {leader back after: 30s}, expect: pass}
  - scenario: rows-after-crash
    world: {leader back after: 44s}
    expect: {verdict: fail, objective: converge-writes}

  - name: the commits of the successor are lost
    scenario: rows-after-freeze
    world: {leader back after: 30s, writes are lost: {from: 30s, for: 15s}}
    expect: {verdict: fail, objective: consistent-rows}
  - scenario: rows-after-freeze
    world: {out of order: {for: 90s}}
    expect: {verdict: fail, objective: [converge-writes, recover-replicas]}
