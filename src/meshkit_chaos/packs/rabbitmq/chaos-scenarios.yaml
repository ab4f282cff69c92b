# Node failures while publishing to a RabbitMQ quorum queue. Based on https://www.rabbitmq.com/docs/quorum-queues
#   meshkit-chaos run --tag smoke
#   meshkit-chaos run
version: 1
environment: rabbitmq.yaml

defaults:
  owner: messaging
  severity: high
  steady_state: {for: 4s, within: 40s, indicators: [publish, one-leader, three-replicas]}
  rollback: {within: 90s}
  invariants:
    - {always: one-at-most, tolerate: 3s} # a leader that resumes steps down when it hears of its successor

indicators:
  publish:
    probe:
      writes: true
      http:
        method: POST
        url: http://${member.host}:${member.port.api}/api/exchanges/%2F/amq.default/publish
        headers: &login {Authorization: "${var.authorization}"}
        body: '{"properties": {"delivery_mode": 2}, "routing_key": "orders", "payload": "${member.name}", "payload_encoding": "string"}'
        path: routed
        equals: true
      every: 500ms
      timeout: 2s
    description: over some node, the queue takes a message and confirms it
  one-leader:
    probe:
      http: {url: "http://${member.host}:${member.port.api}/api/queues/%2F/orders", headers: *login, path: leader, equals: "${var.node_prefix}${member.name}${var.node_suffix}"}
      every: 500ms
      timeout: 2s
    promql: sum(probe_success{probe="one-leader"})
    good: "== 1"
    description: exactly one node says that it leads the queue
  three-replicas:
    probe:
      http: {url: "http://${member.host}:${member.port.api}/api/queues/%2F/orders", headers: *login, path: online.2}
      every: 1s
      timeout: 2s
      need: all
    description: every node says that all three take part in the queue
  one-at-most:
    promql: sum(probe_success{probe="one-leader"})
    good: "<= 1"
    good_when_down: true
    description: no two members say that they lead

scenarios:
  - id: leader-killed
    title: When the node that leads a queue crashes, messages are taken again within five seconds
    description: >-
      Its connections close, so the other replicas know at once, and elect. Look at whether publishers reconnect to another node, and
      send again what was not confirmed.
    tags: [smoke]
    steps:
      - {fault: kill, id: crash, target: {role: leader}, hold: 8s}
    objectives:
      - {converge: publish, within: 5s, disturbance: optional} # the outage may be shorter than the probe interval
      - {converge: one-leader, within: 5s, disturbance: optional}
      - {recover: three-replicas, within: 30s}

  - id: leader-stopped
    title: When the node that leads a queue is asked to end, messages are taken again within five seconds
    description: "As `leader-killed`. `rabbitmq-upgrade drain` moves the leaders away before a node ends."
    steps:
      - {fault: stop, id: deployment, target: {role: leader}, hold: 12s}
    objectives:
      - {converge: publish, within: 5s, disturbance: optional}
      - {recover: three-replicas, within: 30s}

  - id: leader-frozen
    title: When the node that leads a queue freezes, messages are taken again within 75 seconds, and it follows when it thaws
    description: >-
      Nobody hears that a frozen node is gone: it is given up after `net_ticktime` (60 s), and a quarter of it more. When it thaws, Mnesia
      holds the mesh for partitioned, and `cluster_partition_handling` (ignore) decides whether anybody mends that: `autoheal` does.
    rollback: {within: 90s, may_stay_bad: [one-leader]} # an objective checks one-leader, so a policy can name that failure
    steps:
      - {fault: pause, id: freeze, target: {role: leader}, hold: 80s}
    objectives:
      - {converge: publish, within: 75s}
      - {recover: one-leader, within: 30s, disturbance: optional}

  - id: follower-killed
    title: Nobody who publishes notices that a replica is lost
    description: "Two of three replicas are a majority, which is all that a confirmation needs."
    steps:
      - {fault: kill, id: crash, target: {not_role: leader, count: 1}, hold: 12s}
    objectives:
      - {stay: publish, during: hold}

  - id: majority-lost
    title: While two of three nodes are lost no message is confirmed, and within a minute of their return all are again
    description: >-
      Without a majority a queue takes nothing that it could lose. Look at how long a node takes to start, and at whether one waits
      for another that is gone (`mnesia_table_loading_retry_timeout`, 30 s).
    blast_radius: {members: 2}
    steps:
      - {fault: kill, id: crash, target: {count: 2}, hold: 12s}
    objectives:
      - {recover: publish, within: 60s}

  - id: upgrade
    title: While all nodes are restarted in turn, no message waits for more than five seconds
    description: "The next node waits until the one before takes part again: else two of three replicas would be away."
    timeout: 8m
    steps:
      - {fault: rolling-restart, id: upgrade, target: {share: 100%}, between: {until: three-replicas, timeout: 60s}}
    objectives:
      - {stay: publish, during: inject, tolerate: 5s}
