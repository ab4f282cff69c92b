version: 1
indicators:
  answers: {probe: {http: {url: "https://${member.host}:${member.port.client}/"}}}
defaults: {steady_state: {for: 2s, indicators: [answers]}}
scenarios:
  - id: rotated
    title: Nothing shows whether the new certificate is served
    steps:
      - {fault: certificate-rotated, target: {count: 1}, hold: 5s}
    objectives:
      - {stay: answers, during: hold}
