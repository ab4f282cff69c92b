version: 1
name: pretend
kind: simulated
members: {count: 5, name: "node-${index}"}
ports: [client]
command: [meshd]
roles:
  leader: {http: {url: "http://${member.host}:${member.port.client}/role", path: role, equals: leader}}
simulated: {election: 1s, rejoin: 300ms, lease: {for: 8s, renewed: 5s}}
stop_within: 1s
