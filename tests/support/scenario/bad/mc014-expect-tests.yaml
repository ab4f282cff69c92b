version: 1
scenarios: chaos-scenarios.yaml
tests:
  - world: {rollback: breaks, two leaders: {after: falt}}
    expect: {verdict: failed, environment: dity}
