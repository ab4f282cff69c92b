version: 1
scenarios:
  - id: one
    title: A killed member is replaced
    steady_state: {for: 2s, indicators: [writes]}
    steps: [{fault: kill, target: {}}]
    objectives: [{converge: writes, within: 5s}]
indicators:
  writes:
    probe: {tcp: {address: "${member.host}:${member.port.client}", send: "\0\x04ask", expect: "yes"}}
