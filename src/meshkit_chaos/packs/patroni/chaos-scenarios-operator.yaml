# A planned Patroni switchover, triggered by a custom action that the environment defines.
#   meshkit-chaos run --file chaos-scenarios-operator.yaml --allow-commands
version: 1
environment: patroni.yaml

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
    promql: sum(patroni_replica)
    good: "== 2"
    description: two servers follow the primary

scenarios:
  - id: switched-over
    title: When an operator hands the primary over, writes are taken again within one loop, ten seconds
    description: >-
      The old primary stops before the new one begins, so that no write is lost: look at how long its last checkpoint takes.
    owner: databases
    severity: high
    steady_state: {for: 6s, within: 40s, indicators: [writes, replicas]}
    rollback: {within: 90s}
    steps:
      - {fault: act, id: switchover, target: {role: primary}, with: {name: switchover}}
      - {wait: 10s}
    objectives:
      - {converge: writes, within: 10s}
