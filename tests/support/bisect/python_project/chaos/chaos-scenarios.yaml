version: 1
environment: mesh.yaml
indicators:
  healthy: {probe: {tcp: {address: "${member.host}:${member.port.main}", expect: healthy}, every: 100ms, timeout: 1s}}
scenarios:
  - id: killed
    title: A killed member recovers
    steady_state: {for: 200ms, within: 10s, indicators: [healthy]}
    rollback: {within: 5s}
    steps: [{fault: kill, target: {count: 1}, hold: 300ms}]
    objectives: [{recover: healthy, within: 1500ms, settle: 200ms}]
