# Measures write availability when a supervised server crashes or hangs, and during operator actions such as a switchover.
version: 1
environment: redis-kept.yaml

defaults:
  owner: mesh-team
  severity: high
  steady_state: {for: 2s, indicators: [writes, replicated], within: 15s}
  spread: 0s
  rollback: {within: 30s}

indicators:
  writes:
    probe:
      writes: true
      tcp:
        address: ${member.host}:${member.port.main}
        send: "SET chaos 1\r\nPING\r\n"
        expect: +OK
        until: +PONG
      every: 100ms
      timeout: 500ms
    description: some server takes a write
  replicated:
    probe:
      tcp:
        address: ${member.host}:${member.port.main}
        send: "INFO replication\r\nPING\r\n"
        expect: "connected_slaves:2\r\n"
        until: +PONG
    description: the primary has both replicas

scenarios:
  - id: server-killed
    title: When the primary's server dies, its keeper has writes back within three seconds
    steps:
      - {fault: kill, id: server-dies, target: {role: primary}, with: {process: redis-server}, hold: 5s}
    objectives:
      - {converge: writes, within: 3s}

  - id: server-frozen
    title: When the primary's server hangs, somebody notices and writes are back within three seconds
    steps:
      - {fault: pause, id: server-hangs, target: {role: primary}, with: {process: redis-server}, hold: 6s}
    objectives:
      - {converge: writes, within: 3s}

  - id: handed-over
    title: A switchover costs writes for at most a second
    steps:
      - {fault: act, id: hand-over, target: {role: primary}, with: {name: switchover}}
    objectives:
      - {stay: writes, during: settle, tolerate: 1s}
    rollback: {within: 30s, may_stay_bad: [replicated]} # the third server keeps replicating from the old primary

  - id: writes-refused
    title: Writes are back a second after the primary was told to take them again
    steps:
      - {fault: lever, id: refuse, target: {role: primary}, with: {name: read-only}, hold: 3s}
    objectives:
      - {recover: writes, within: 1s}

  - id: upgraded
    title: An upgrade that waits for the replicas loses writes for at most four seconds at a time
    steps:
      - fault: rolling-restart
        id: upgrade
        target: {share: 100%}
        with: {pause: 0s}
        between: {until: replicated, timeout: 20s}
    objectives:
      - {stay: writes, during: inject, tolerate: 4s}
