# Failures of PostgreSQL under Patroni, with Patroni's defaults: ttl 30 s, loop_wait 10 s, retry_timeout 10 s.
# Start with `meshkit-chaos run --tag smoke`, which takes about a minute.
version: 1
environment: patroni.yaml

defaults:
  owner: databases
  severity: high
  steady_state: {for: 6s, within: 40s, indicators: [one-writer, replicas]}
  rollback: {within: 90s}
  invariants:
    - {always: one-at-most, tolerate: 10s} # a primary that resumes is demoted at its next health check (loop_wait)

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
  one-writer:
    promql: sum(probe_success{probe="writes"})
    good: "== 1"
    description: exactly one server hands out transaction ids; two are a split brain
  one-at-most:
    promql: sum(probe_success{probe="writes"})
    good: "<= 1"
    good_when_down: true
    description: no two servers take writes
  nothing-undone:
    promql: resets(max(patroni_postgres_timeline * patroni_primary > 0)[30s:1s])
    good: "== 0"
    missing: skip # there is no timeline to read while no server is primary
    good_when_down: true
    description: no primary goes on from before its predecessor, whose writes would be lost
  replicas:
    promql: sum(patroni_replica)
    good: "== 2"
    description: all other servers follow the primary

scenarios:
  - id: primary-stopped
    title: A primary that is asked to stop hands over within one loop, ten seconds
    description: >-
      Patroni gives its lock back when it ends, and the replicas watch the lock. Look at `loop_wait` (10 s), and at how long
      PostgreSQL takes to stop: Patroni waits for its last checkpoint.
    tags: [smoke]
    steps:
      - {fault: stop, id: primary-stops, target: {role: primary}, hold: 12s}
    objectives:
      - {converge: writes, within: 10s}

  - id: primary-killed
    title: When the primary's machine is lost, writes are taken again within ttl and one loop, forty seconds
    description: >-
      Nobody gives the lock back: it ends after `ttl` (30 s), and each server looks once in `loop_wait` (10 s). For less,
      lower both; Patroni wants `ttl` to be at least `loop_wait` and twice `retry_timeout`.
    spread: 10s
    steps:
      - {fault: kill, id: primary-dies, target: {role: primary}, hold: 45s}
    objectives:
      - {converge: writes, within: 40s}
      - {recover: replicas, within: 30s}

  - id: primary-frozen
    title: A frozen primary is replaced within forty seconds, and when it thaws it leaves the new one alone
    description: >-
      As `primary-killed`, but the old primary comes back and does not know that it is none. Until Patroni there has looked at
      the lock, its PostgreSQL takes writes that are lost; a `watchdog` (`mode: required`) shuts that window. Before 3.0.3,
      with `etcd3`, it may even take the lock back: then all writes since the freeze are lost.
    spread: 10s
    steps:
      - {fault: pause, id: primary-freezes, target: {role: primary}, hold: 45s}
    objectives:
      - {converge: writes, within: 40s}
      - {recover: one-at-most, within: 10s, disturbance: optional}
      - {recover: replicas, within: 40s}
      - {stay: nothing-undone, during: settle, tolerate: 0s}

  - id: postgres-killed
    title: When PostgreSQL crashes on the primary, writes are taken again within two loops, twenty seconds
    description: >-
      Patroni lives and starts it again where it was, at its next look (`loop_wait`, 10 s). Only when that takes longer than
      `primary_start_timeout` (300 s) does another server take over.
    steps:
      - {fault: kill, id: postgres-crashes, target: {role: primary}, with: {process: postgres}, hold: 25s}
    objectives:
      - {converge: writes, within: 20s}

  - id: postgres-frozen
    title: When PostgreSQL hangs on the primary and Patroni does not, another server takes writes within forty seconds
    description: >-
      Patroni gives up the lock when PostgreSQL does not answer it, and does not renew it: look at `ttl` (30 s) and
      `retry_timeout` (10 s). What is said of `primary-frozen` is true here, too.
    steps:
      - {fault: pause, id: postgres-hangs, target: {role: primary}, with: {process: postgres}, hold: 45s}
    objectives:
      - {converge: writes, within: 40s}
      - {recover: replicas, within: 40s}
      - {stay: nothing-undone, during: settle, tolerate: 0s}

  - id: replica-killed
    title: Nobody who writes notices that a replica is lost
    description: >-
      Replication is asynchronous unless `synchronous_mode` (false) is on; with it, look at `synchronous_mode_strict`.
    steps:
      - {fault: kill, id: replica-dies, target: {not_role: primary, count: 1}, hold: 12s}
    objectives:
      - {stay: writes, during: hold}

  - id: store-away-briefly
    title: While etcd does not answer for five seconds, the primary stays
    description: "Patroni goes on asking for `retry_timeout` (10 s) before it gives up the primary."
    steps:
      - {fault: pause, id: store-away, target: {dependency: store}, hold: 5s}
      - {wait: 5s}
    objectives:
      - {stay: writes, during: hold}

  - id: store-away
    title: While etcd is away for long nobody writes; once it is back, writes are taken within two loops, twenty seconds
    description: >-
      Without the store no primary knows that it is the only one, so it becomes read-only. `failsafe_mode` (false) keeps it as
      long as it reaches all others: try --var failsafe=true.
    steps:
      - {fault: kill, id: store-crashes, target: {dependency: store}, hold: 45s}
    objectives:
      - {recover: writes, within: 20s}
      - {stay: one-at-most, during: hold}

  - id: all-restarted
    title: While all servers are restarted in turn, no outage is longer than one loop, ten seconds
    description: "As `primary-stopped`. The next server waits until both replicas are back."
    steps:
      - fault: rolling-restart
        id: upgrade
        target: {share: 100%}
        between: {until: replicas, timeout: 60s}
    objectives:
      - {stay: writes, during: inject, tolerate: 10s}
