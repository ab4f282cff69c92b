# Tests how clock faults affect expiring keys. The first two scenarios are expected to fail.
version: 1
environment: redis-keys.yaml

defaults:
  owner: mesh-team
  severity: medium
  steady_state: {for: 2s, indicators: [session, locks]}
  rollback: {within: 15s}

indicators:
  session:
    probe:
      writes: true
      tcp:
        address: ${member.host}:${member.port.main}
        send: "EVAL \"if redis.call('SET', 'session', 'open', 'NX', 'EX', 600) then redis.call('INCR', 'logins') end
          return redis.call('GET', 'logins')\" 0\r\nPING\r\n"
        expect: "$1\r\n1\r\n"
        until: +PONG
      every: 100ms
    good: "== 1"
    description: who logged in for ten minutes need not do it again
  locks:
    probe:
      writes: true
      tcp:
        address: ${member.host}:${member.port.main}
        send: "SET lock me NX EX 60\r\nEVAL \"return redis.call('TTL', 'lock') <= 60\" 0\r\nPING\r\n"
        expect: ":1"
        until: +PONG
      every: 100ms
    good: "== 1"
    description: a lock that was taken for a minute ends within a minute

scenarios:
  - id: clock-ahead
    title: A clock that jumps an hour ahead, and back, logs nobody out and leaves no lock behind
    steps: [{fault: clock-jump, with: {by: 1h, direction: forward}, target: {count: 1}, hold: 4s}]
    objectives:
      - {stay: session, during: hold}
      - {recover: locks, within: 3s, disturbance: optional}

  - id: clock-behind
    title: While a clock is an hour behind, nobody is logged out, and locks end in time
    steps: [{fault: clock-jump, with: {by: 1h, direction: back}, target: {count: 1}, hold: 4s}]
    objectives:
      - {stay: session, during: hold}
      - {stay: locks, during: hold}

  - id: clock-fast
    title: A clock that gains three seconds a minute troubles nobody
    steps: [{fault: clock-skew, with: {drift: 5%, direction: fast}, target: {count: 1}, hold: 5s}]
    objectives:
      - {stay: session, during: hold}
      - {stay: locks, during: hold}
