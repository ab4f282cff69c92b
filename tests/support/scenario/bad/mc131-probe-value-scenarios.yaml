version: 1
indicators:
  token:
    probe: {http: {url: "http://${member.host}:${member.port.client}/leader"}}
    promql: max(probe_value{probe="token"})
    good: "> 0"
scenarios:
  - id: leader-killed
    title: There is a token
    steady_state: {for: 2s, indicators: [token]}
    steps:
      - {fault: kill, id: leader-dies, target: {role: leader}, hold: 5s}
    objectives:
      - {converge: token, within: 5s}
