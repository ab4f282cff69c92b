# Failures of Redis servers with Sentinel. Based on https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/
#   meshkit-chaos run --tag smoke
#   meshkit-chaos run
version: 1
environment: redis-sentinel.yaml

defaults:
  owner: mesh-team
  severity: high
  modules: [failover]
  steady_state: {for: 2s, within: 30s, indicators: [one-writer, kept]}
  spread: 1s # vary the injection time, so that runs hit different points between two Sentinel checks
  rollback: {within: 30s, verify: [replicated]}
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
      timeout: 500ms
    promql: sum(probe_success{probe="one-writer"})
    good: "== 1"
    description: exactly one server takes writes
  writes:
    promql: sum(probe_success{probe="one-writer"})
    good: ">= 1"
    description: some server takes writes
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
    operations: &add-and-read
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
  pinned:                             # the same, but each client stays with one server, as on an open connection
    model: set
    members: each
    timeout: 500ms
    operations: *add-and-read

scenarios:
  - id: primary-killed
    title: When the primary crashes, writes are taken again within six seconds
    description: >-
      Look at down-after-milliseconds (30 s, here 1 s): the time until a Sentinel marks a server as down. A majority of
      the Sentinels must then agree. Clients must ask a Sentinel for the new primary.
    tags: [smoke]
    prerequisites: &together
      - {indicator: watched, within: 30s}
      - {indicator: replicated, within: 20s}
    steps:
      - {fault: kill, id: crash, target: {role: primary}, hold: 8s}
    objectives:
      - {converge: writes, within: 6s}
      # by design, the old primary restarts as a primary, and the Sentinels demote it about ten seconds later
      - &until-demoted {always: one-at-most, tolerate: 15s}

  - id: primary-stopped
    title: When the primary is asked to end, writes are taken again within six seconds
    description: >-
      It does not hand over by itself: Sentinels notice as after a crash. Where a second matters, let your deployment send SENTINEL
      FAILOVER first.
    prerequisites: *together
    steps:
      - {fault: stop, id: deployment, target: {role: primary}, hold: 8s}
    objectives:
      - {converge: writes, within: 6s}
      - *until-demoted

  - id: primary-restarted
    title: A primary that is started again at once still has what was written
    description: >-
      Look at appendonly (no) and save: a primary without either comes back empty before a Sentinel notices, and its replicas copy that.
    prerequisites: *together
    steps:
      - {fault: kill, id: crash, target: {role: primary}, hold: 500ms}
    objectives:
      - {recover: writes, within: 6s}
      - {recover: kept, within: 2s, disturbance: optional}

  - id: primary-frozen
    title: When a frozen primary thaws, it takes no more writes
    description: >-
      Look at min-replicas-to-write (0): Sentinels tell a returned primary to follow only after it has called itself one for eight
      seconds, and until then it takes writes that are lost. With 1 it refuses them.
    prerequisites: *together
    steps:
      - {fault: pause, id: freeze, target: {role: primary}, hold: 8s}
    objectives:
      - {converge: writes, within: 6s}
      - {recover: one-writer, within: 1s, disturbance: optional}
      - {consistent: pinned, lose: 100ms}

  - id: sentinel-and-primary-killed
    title: Two Sentinels of three are enough to replace a crashed primary within six seconds
    description: "Look at the quorum in `sentinel monitor` (here 2), and at where your Sentinels run: never beside the primary alone."
    prerequisites: *together
    blast_radius: {members: 2}
    steps:
      - {fault: kill, id: sentinel-dies, target: {role: sentinel, count: 1}}
      - {wait: 2s}
      - {fault: kill, id: primary-dies, target: {role: primary}, hold: 8s}
      - {revert: sentinel-dies}
    objectives:
      - {converge: writes, within: 6s, after: primary-dies}
      - *until-demoted

  - id: replica-killed
    title: When a replica crashes, no write fails
    description: "Look at min-replicas-to-write (0): with as many as there are replicas, each of them can stop all writes."
    prerequisites: *together
    steps:
      - {fault: kill, id: crash, target: {role: replica, count: 1}, hold: 4s}
    objectives:
      - {stay: one-writer, during: hold, tolerate: 500ms}
      # By default, Redis 7 waits five seconds before a full synchronisation (repl-diskless-sync-delay).
      - {recover: replicated, within: 10s, disturbance: optional}

  - id: upgrade
    title: While all servers and Sentinels are restarted in turn, writes never pause for more than three seconds, and none is lost
    description: >-
      Look at what your deployment waits for: the next server may end when the last one is a replica again. Upstream's advice is to
      leave the primary for last.
    timeout: 3m
    prerequisites: *together
    steps:
      - fault: rolling-restart
        id: upgrade
        target: {share: 100%}
        between: {until: replicated, timeout: 30s}
    objectives:
      - {stay: writes, during: inject, tolerate: 3s}
      - {recover: kept, within: 2s, disturbance: optional}
