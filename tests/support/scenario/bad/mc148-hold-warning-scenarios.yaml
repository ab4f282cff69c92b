version: 1
indicators:
  answers: {probe: {http: {url: "http://${member.host}:${member.port.client}/"}}}
defaults: {steady_state: {for: 2s, indicators: [answers]}}
scenarios:
  - id: two-crashes
    title: Only the second hold is too short, because the third fault has its own objective
    steps:
      - {fault: kill, target: {count: 1}, hold: 5s}
      - {fault: kill, target: {count: 1}, hold: 2s}
      - {fault: kill, id: brief, target: {count: 1}, hold: 1s}
    objectives:
      - {converge: answers, within: 5s}
      - {recover: answers, within: 5s, after: brief}
