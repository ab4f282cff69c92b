# Network faults on selected links and ports, measured by probes that run from a client's network namespace.
#   meshkit-chaos run --file chaos-scenarios-links.yaml
version: 1
environment: etcd-links.yaml

defaults:
  owner: mesh-team
  severity: high
  modules: [leadership, clients]
  steady_state: {for: 2500ms, indicators: [one-leader, served, served-everywhere]}
  spread: 2s # vary the injection time, so that runs hit different points between two heartbeats
  rollback: {within: 20s}
  guard_rails: [{indicator: served, bad_for: 15s}]

indicators:
  one-leader:
    promql: sum(etcd_server_is_leader)
    good: "== 1"
    description: exactly one member says that it leads
  served:
    probe:
      writes: true
      http: &write
        method: POST
        url: http://${member.host}:${member.port.client}/v3/kv/put
        body: '{"key": "Y2hhb3M=", "value": "MQ=="}'
      from: app
      every: 400ms
      timeout: 1s
      need: any
    description: a client that knows all members gets a write done within a second
  served-everywhere:
    probe: {http: *write, writes: true, from: app, every: 400ms, timeout: 1s, need: all}
    description: so does a client that knows one member only, whichever that is

scenarios:
  - id: away-from-the-leader
    title: A follower that the leader no longer reaches, and the other follower does, costs no leader
    steps:
      - {fault: partition, id: apart, target: {not_role: leader, count: 1}, with: {peers: leader}, hold: 4s}
    objectives:
      - {stay: one-leader, during: hold, tolerate: 1s}
      - {stay: served, during: hold, tolerate: 1s}

  - id: leader-shut-for-clients
    title: While nobody gets in at the leader's port for clients, the others take their writes
    steps:
      - {fault: port-blocked, id: shut, target: {role: leader}, with: {port: client}, hold: 4s}
    objectives:
      - {stay: one-leader, during: hold, tolerate: 1s}
      - {stay: served, during: hold, tolerate: 1s}

  - id: one-member-for-clients
    title: Clients that know one member only are served while its links to them are cut
    steps:
      - {fault: partition, id: cut, target: {not_role: leader, count: 1}, with: {links: clients}, hold: 4s}
    objectives:
      - {stay: served-everywhere, during: hold, tolerate: 1s}

  - id: leader-in-a-queue
    title: Behind a queue that makes its packets late by 20 to 100 ms, in their order, the leader stays
    steps:
      - {fault: latency, id: queue, target: {role: leader}, with: {delay: 60ms, jitter: 40ms, order: kept}, hold: 4s}
    objectives:
      - {stay: one-leader, during: hold, tolerate: 1s}
      - {stay: served-everywhere, during: hold, tolerate: 1s}

  - id: leader-too-slow
    title: Writes are taken within a second although all of the leader's packets are 600 ms late
    steps:
      - {fault: latency, id: very-far, target: {role: leader}, with: {delay: 600ms, way: both}, hold: 7s}
    objectives:
      - {stay: served, during: hold, tolerate: 1500ms}
