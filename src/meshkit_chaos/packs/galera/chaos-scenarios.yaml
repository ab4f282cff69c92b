# Failures of MariaDB servers in a Galera cluster. Based on https://galeracluster.com/library/documentation/recovery.html
#   meshkit-chaos run --tag smoke
#   meshkit-chaos run
version: 1
environment: galera.yaml

defaults:
  owner: databases
  severity: high
  steady_state: {for: 4s, within: 40s, indicators: [writes, all-synced]}
  rollback: {within: 90s}
  invariants:
    - {always: one-at-most, tolerate: 1s} # the servers are not all sampled at the same instant

indicators:
  writes:
    probe:
      writes: true
      tcp:
        address: ${member.host}:${member.port.sql}
        binary: true
        send: '${var.login}\x44\x00\x00\x00\x03UPDATE chaos.beats SET at = NOW(6) WHERE server = @@wsrep_node_name\x01\x00\x00\x00\x01'
        expect: "Changed: 1"
      every: 500ms
      timeout: 1s
      need: majority
    description: two servers of three commit a write within a second
  all-synced:
    probe:
      tcp:
        address: ${member.host}:${member.port.sql}
        binary: true
        send: '${var.login}\x2d\x00\x00\x00\x03SHOW STATUS LIKE "wsrep_local_state_comment"\x01\x00\x00\x00\x01'
        expect: Synced
      every: 500ms
      timeout: 1s
      need: all
    description: every server says that it has what the others have
  one-at-most:
    probe:
      tcp: # succeeds on the first server of a primary component
        address: ${member.host}:${member.port.sql}
        binary: true
        send: >-
          ${var.login}\xb5\x00\x00\x00\x03SELECT CONCAT("fir", "st") AS a FROM information_schema.GLOBAL_STATUS
          HAVING SUM(CONCAT(VARIABLE_NAME, VARIABLE_VALUE)
          IN ("WSREP_LOCAL_INDEX0", "WSREP_CLUSTER_STATUSPrimary")) = 2\x01\x00\x00\x00\x01
        expect: first
      every: 500ms
      timeout: 1s
    promql: sum(probe_success{probe="one-at-most"})
    good: "<= 1"
    good_when_down: true
    description: the cluster has no two primary components

scenarios:
  - id: server-killed
    title: When a server crashes, the others commit again within seven seconds
    description: >-
      Nobody commits until the others have given it up. Look at `evs.suspect_timeout` (5 s), the time after which all of them suspect it.
    tags: [smoke]
    steps:
      - {fault: kill, id: crash, target: {count: 1}, hold: 10s}
    objectives:
      - {converge: writes, within: 7s}

  - id: server-frozen
    title: When a server freezes, the others commit again within fifteen seconds, and it catches up when it thaws
    description: "As `server-killed`. `evs.inactive_timeout` (15 s) is when it is given up for certain."
    steps:
      - {fault: pause, id: freeze, target: {count: 1}, hold: 20s}
    objectives:
      - {converge: writes, within: 15s}
      - {recover: all-synced, within: 30s}
      - {always: one-at-most, tolerate: 15s} # a server that resumes keeps its old view until it suspects the others

  - id: server-stopped
    title: A server that is asked to end leaves, and nobody waits for it
    description: "It tells the others that it leaves. Look at whether SIGTERM reaches it, and whether it is given time to end."
    steps:
      - {fault: stop, id: deployment, target: {count: 1}, hold: 12s}
    objectives:
      - {stay: writes, during: hold, tolerate: 2s}

  - id: majority-lost
    title: When two servers of three crash nobody commits, and within a minute of their return all do again
    description: >-
      The one that is left is no majority. The others read in `gvwstate.dat` who was there (`pc.recovery`, on), and go on once all are back.
    blast_radius: {members: 2}
    steps:
      - {fault: kill, id: crash, target: {count: 2}, hold: 15s}
    objectives:
      - {recover: writes, within: 60s}

  - id: upgrade
    title: While all servers are restarted in turn, no write waits for more than two seconds
    description: "The next server waits until the one before has caught up."
    timeout: 8m
    steps:
      - {fault: rolling-restart, id: upgrade, target: {share: 100%}, between: {until: all-synced, timeout: 60s}}
    objectives:
      - {stay: writes, during: inject, tolerate: 2s}
