version: 1
indicators:
  writes: {probe: {http: {url: "http://${member.host}:${member.port.client}/"}}}
defaults: {steady_state: {for: 2s, indicators: [writes]}}
scenarios:
  - id: unheard
    title: Clients do not reach the leader
    steps: [{fault: partition, target: {role: leader}, with: {links: clients}, hold: 5s}]
    objectives: [{stay: writes, during: hold}]
