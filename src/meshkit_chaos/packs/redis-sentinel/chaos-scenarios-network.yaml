# Network partitions between Redis servers with Sentinel. Clients can still reach every server.
#   meshkit-chaos run --file chaos-scenarios-network.yaml     needs root, or user namespaces
version: 1
environment: redis-sentinel-network.yaml

defaults:
  owner: mesh-team
  severity: high
  modules: [failover]
  steady_state: {for: 2s, within: 30s, indicators: [one-writer, kept]}
  spread: 1s # vary the injection time, so that runs hit different points between two Sentinel checks
  rollback: {within: 40s, verify: [replicated]}
  invariants:
    - {always: one-at-most, tolerate: 500ms} # a primary that resumes notices only then that it has no replicas
    - {consistent: numbers, lose: 100ms} # replication is asynchronous, so a crash may lose the last writes

indicators:
  one-writer:
    probe:
      writes: true
      tcp:
        address: ${member.host}:${member.port.main}
        send: "${var.login}SET chaos 1\r\nPING\r\n"
        expect: "+OK\r\n+PONG"
        until: +PONG
      every: 300ms
      timeout: 500ms
    promql: sum(probe_success{probe="one-writer"})
    good: "== 1"
    description: exactly one server takes writes
  kept:
    probe:
      tcp:
        address: ${member.host}:${member.port.main}
        send: "${var.login}EXISTS chaos:kept\r\nPING\r\n"
        expect: ":1\r\n"
        until: +PONG
      timeout: 500ms
    description: what was written first is still there
  replicated:
    probe:
      tcp:
        address: ${member.host}:${member.port.main}
        send: "${var.login}INFO replication\r\nPING\r\n"
        expect: "master_link_status:up\r\n"
        until: +PONG
      timeout: 500ms
    promql: sum(probe_success{probe="replicated"})
    good: "== 2"
    description: the replicas have all that the primary has
  watched:
    probe:
      tcp:
        address: ${member.host}:${member.port.main}
        send: "${var.login}INFO sentinel\r\nPING\r\n"
        expect: "slaves=2,sentinels=3\r\n"
        until: +PONG
      timeout: 500ms
    promql: sum(probe_success{probe="watched"})
    good: ">= 3"
    description: all Sentinels know of each other, and of all replicas
  one-at-most:
    promql: sum(probe_success{probe="one-writer"})
    good: "<= 1"
    good_when_down: true
    description: no two servers take writes

workloads:
  numbers:                            # clients add unique numbers to a set, which is read from the primary at the end
    model: set
    clients: 2
    timeout: 500ms
    operations:
      add:
        tcp:
          address: ${member.host}:${member.port.main}
          send: "${var.login}SADD ${key} ${value}\r\nPING\r\n"
          expect: ":1\r\n"
          until: "+PONG\r\n"
        fail: (?m)^-(READONLY|NOREPLICAS|LOADING|ERR unknown command)
      read:
        tcp:
          address: ${member.host}:${member.port.main}
          send: "${var.login}INFO replication\r\nSMEMBERS ${key}\r\nPING\r\n"
          expect: "role:master\r\n"
          until: "+PONG\r\n"
        value: {pattern: '(?m)^([0-9]+)\r$'}

scenarios:
  - id: primary-cut-off
    title: When the primary is cut off from all others, it takes no more writes beside its successor after fifteen seconds
    description: >-
      Look at min-replicas-to-write (0): a primary that reaches no replica goes on taking writes of clients that reach it, and all of them
      are lost. With 1 it refuses them once its replicas are silent for min-replicas-max-lag (10 s).
    prerequisites: &together
      - {indicator: watched, within: 30s}
      - {indicator: replicated, within: 20s}
    steps:
      - {fault: partition, id: cut, target: {role: primary}, hold: 20s}
    objectives:
      - {converge: one-writer, within: 15s}
      - {always: one-at-most, tolerate: 12s} # by design, the old primary takes writes for min-replicas-max-lag (10 s)

  - id: replica-cut-off
    title: A replica that is cut off costs no write, and follows again within ten seconds
    description: "Look at repl-timeout (60 s) and repl-backlog-size (1 MB): what is missing is sent from the backlog, or everything is."
    prerequisites: *together
    steps:
      - {fault: partition, id: cut, target: {role: replica, count: 1}, hold: 6s}
    objectives:
      - {stay: one-writer, during: hold, tolerate: 500ms}
      - {recover: replicated, within: 10s, disturbance: optional}
