version: 1
indicators:
  one-leader: {promql: sum(etcd_server_is_leader), good: "== 1"}
scenarios:
  - id: leader-killed
    title: A killed leader is replaced
    steady_state: {for: 2s, indicators: [one-leader]}
    blast_radius: {members: 2}
    steps:
      - {fault: latency, target: {role: leader}, hold: 5s, with: {delay: 100}}
      - {fault: latency, target: {role: leader}, hold: 5s, with: {delay: 2m}}
      - {fault: latency, target: {role: leader}, hold: 5s}
      - {fault: packet-loss, target: {role: leader}, hold: 5s, with: {los: 5%}}
      - {fault: bandwidth, target: {role: leader}, hold: 5s, with: {rate: 10mb}}
      - {fault: partition, target: {role: leader}, hold: 5s, with: {way: sideways}}
      - {fault: partition, target: {role: leader}, hold: 5s, with: {bridges: 0.5}}
      - {fault: packet-loss, target: {role: leader}, hold: 5s, with: {loss: 95%, burst: 2}}
    objectives:
      - {converge: one-leader, within: 5s}
