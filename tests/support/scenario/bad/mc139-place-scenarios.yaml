version: 1
indicators:
  writes: {probe: {http: {url: "http://${member.host}:${member.port.client}/"}, from: load}}
defaults: {steady_state: {for: 2s, indicators: [writes]}}
scenarios:
  - id: unheard
    title: Clients do not reach the leader
    steps: [{fault: kill, target: {role: leader}, hold: 5s}]
    objectives: [{stay: writes, during: hold}]
