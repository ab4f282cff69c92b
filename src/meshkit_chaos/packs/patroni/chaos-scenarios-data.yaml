# The rows that PostgreSQL under Patroni loses in a failover. The clients are a program, so they need --allow-commands.
#   meshkit-chaos run --file chaos-scenarios-data.yaml --allow-commands
version: 1
environment: patroni.yaml

defaults:
  owner: databases
  severity: high
  steady_state: {for: 4s, within: 40s, indicators: [writes, replicas]}
  rollback: {within: 90s}
  invariants:
    - {consistent: rows, lose: 200ms} # replication is asynchronous, so a crash may lose the last commits

indicators:
  writes:
    probe:
      tcp: # PostgreSQL wire protocol: log in as postgres, request a transaction id, and disconnect
        address: ${member.host}:${member.port.sql}
        binary: true
        send: >-
          \x00\x00\x00\x17\x00\x03\x00\x00user\x00postgres\x00\x00Q\x00\x00\x00\x3eSELECT pg_current_xact_id()
          WHERE NOT pg_is_in_recovery()\x00X\x00\x00\x00\x04
        expect: SELECT 1
      every: 250ms
      timeout: 1s
    description: some server takes writes
  replicas:
    probe:
      tcp: # Patroni reports a new replica several seconds before it receives anything
        address: ${member.host}:${member.port.sql}
        binary: true
        send: >-
          \x00\x00\x00\x17\x00\x03\x00\x00user\x00postgres\x00\x00Q\x00\x00\x00\x40SELECT FROM pg_stat_wal_receiver
          WHERE status = 'streaming'\x00X\x00\x00\x00\x04
        expect: SELECT 1
      every: 1s
    promql: sum(probe_success{probe="replicas"})
    good: "== 2"
    description: two servers receive the primary's commits

workloads:
  rows:
    model: set
    clients: 2
    every: 100ms
    timeout: 2s
    program: {command: [python3, postgres_client.py], operations: [add, read]}

scenarios:
  - id: rows-after-crash
    title: When the primary crashes, at most its last commits are lost
    description: Check the replication lag. With synchronous_mode, a commit waits for a replica.
    steps:
      - {fault: kill, id: primary-dies, target: {role: primary}, hold: 45s}
    objectives:
      - {converge: writes, within: 40s}

  - id: rows-after-freeze
    title: When a frozen primary resumes, the commits of its successor are kept
    description: Check the version of Patroni. Before 3.0.3, the old primary can take the leader lock back.
    steps:
      - {fault: pause, id: primary-freezes, target: {role: primary}, hold: 45s}
    objectives:
      - {converge: writes, within: 40s}
      - {recover: replicas, within: 40s}
