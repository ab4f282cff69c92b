version: 1
indicators:
  writes:
    probe: {http: {url: "http://${member.host}:${member.port.client}/health"}}
    promql: sum(probe_success{probe="wirtes"})
    good: "== 3"
  everything: {promql: 'min(probe_success{probe=~"reads-.*"})', good: "== 1"}
scenarios:
  - id: leader-killed
    title: Writes go on
    steady_state: {for: 2s, indicators: [writes, everything]}
    steps:
      - {fault: kill, id: leader-dies, target: {role: leader}, hold: 5s}
    objectives:
      - {converge: writes, within: 5s}
