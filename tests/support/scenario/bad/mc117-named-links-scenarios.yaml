version: 1
indicators:
  one-leader: {promql: sum(etcd_server_is_leader), good: "== 1"}
scenarios:
  - id: apart
    title: Some members do not reach each other
    steady_state: {for: 2s, indicators: [one-leader]}
    steps:
      - {fault: partition, target: {role: leader}, hold: 5s, with: {peers: "Etcd 1"}}
      - {fault: partition, target: {role: leader}, hold: 5s, with: {peers: 3}}
      - {fault: partition, target: {role: leader}, hold: 5s, with: {bridges: etcd-2}}
      - {fault: port-blocked, target: {role: leader}, hold: 5s, with: {port: 2379}}
      - {fault: port-blocked, target: {role: leader}, hold: 5s, with: {port: [client, peer]}}
      - {fault: port-blocked, target: {role: leader}, hold: 5s}
      - {fault: latency, target: {role: leader}, hold: 5s, with: {delay: 5ms, order: strict}}
    objectives:
      - {converge: one-leader, within: 5s}
