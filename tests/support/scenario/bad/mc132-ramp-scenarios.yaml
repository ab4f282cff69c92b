version: 1
indicators:
  one-leader: {promql: sum(etcd_server_is_leader), good: "== 1"}
scenarios:
  - id: leader-killed
    title: A killed leader is replaced
    steady_state: {for: 2s, indicators: [one-leader]}
    blast_radius: {members: 2}
    steps:
      - {fault: latency, target: {role: leader}, with: {delay: 10ms}, hold: 5s, ramp: {parameter: delay, to: 200ms, over: 10s}}
      - {fault: latency, target: {role: leader}, with: {delay: 10ms}, hold: 5s, ramp: {parameter: dely, to: 200ms, over: 2s}}
      - {fault: latency, target: {role: leader}, with: {delay: 10ms}, hold: 5s, ramp: {parameter: delay, to: 90s, over: 2s}}
      - {fault: latency, target: {role: leader}, with: {delay: 10ms}, hold: 5s, ramp: {parameter: delay, to: 0.01s, over: 2s}}
      - {fault: latency, target: {role: leader}, with: {delay: 10ms}, hold: 5s, ramp: {parameter: way, to: in, over: 2s}}
      - {fault: restart, target: {role: leader}, ramp: {parameter: delay, to: 10ms, over: 2s}}
    objectives:
      - {converge: one-leader, within: 5s}
