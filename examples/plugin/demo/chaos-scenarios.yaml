version: 1
environment: web.yaml

indicators:
  answers:
    probe: {http: {url: "http://${member.host}/"}, every: 100ms, timeout: 2s, need: all}

scenarios:
  - id: hung-restart
    title: A server that hung after a restart answers again
    steady_state: {for: 1s, within: 30s, indicators: [answers]}
    steps:
      - {fault: hung-restart, target: {count: 1}, hold: 3s}
    objectives:
      - {recover: answers, within: 20s, settle: 500ms}
    rollback: {within: 20s}
