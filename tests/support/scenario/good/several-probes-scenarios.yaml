version: 1
indicators:
  write-low: {probe: {tcp: {address: "${member.host}:${member.port.client}", send: "SET b 1\n", expect: +OK}, every: 500ms}}
  write-high: {probe: {tcp: {address: "${member.host}:${member.port.client}", send: "SET c 1\n", expect: +OK}, every: 200ms}}
  all-writable: {promql: 'sum(probe_success{probe=~"write-.*"})', good: "== 2"}
scenarios:
  - id: one-killed
    title: All is writable again
    steady_state: {for: 2s, indicators: [all-writable]}
    steps:
      - {fault: kill, id: one-dies, target: {count: 1}, hold: 5s}
    objectives:
      - {converge: all-writable, within: 5s}
