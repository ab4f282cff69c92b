version: 1
scenarios: chaos-scenarios.yaml
tests:
  - world: {metrics vanish: {form: 1s, for: 4s}, leader bak after: 3s}
    expect: pass
