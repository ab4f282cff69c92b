# Certificate faults on etcd: expiry, rotation, a wrong name and a new CA. README.md lists the expected results.
version: 1
environment: etcd-tls.yaml

defaults:
  owner: mesh-team
  severity: high
  modules: [leadership, transport]
  steady_state: {for: 2500ms, indicators: [one-leader, writes]}
  rollback: {within: 20s}
  guard_rails: [{indicator: writes, bad_for: 20s}]

indicators:
  one-leader:
    promql: sum(etcd_server_is_leader)
    good: "== 1"
    description: exactly one member says that it leads
  writes:
    probe:
      writes: true
      http:
        method: POST
        url: https://${member.host}:${member.port.client}/v3/kv/put
        body: '{"key": "Y2hhb3M=", "value": "MQ=="}'
      every: 400ms
      timeout: 1s
      need: any
    description: some member takes a write within a second
  every-member:
    probe:
      writes: true
      http:
        method: POST
        url: https://${member.host}:${member.port.client}/v3/kv/put
        body: '{"key": "Y2hhb3M=", "value": "MQ=="}'
      every: 400ms
      timeout: 1s
      need: all
    description: every member takes a write from a client that connects anew
  reloaded:
    probe: {certificate: true}
    description: every member serves the certificate that is in its file

scenarios:
  - id: follower-expired
    title: A follower whose certificate expired takes no write of the others with it
    steps:
      - fault: certificate-expired
        target: {not_role: leader, count: 1}
        with: {reconnect: true}
        hold: 5s
    objectives:
      - {stay: writes, during: hold, tolerate: 1500ms}

  - id: leader-expired
    title: When the leader's certificate has expired and connections are made anew, writes are back within five seconds
    steps:
      - fault: certificate-expired
        target: {role: leader}
        with: {reconnect: true}
        hold: 8s
    objectives:
      - {converge: writes, within: 5s}

  - id: rotated-unnoticed
    title: No client notices that the leader got a new certificate
    steps:
      - fault: certificate-rotated
        target: {role: leader}
        with: {reconnect: true}
        hold: 5s
    objectives:
      - {stay: every-member, during: hold, tolerate: 1500ms}
      - {stay: reloaded, during: hold, tolerate: 2500ms}

  - id: wrong-name-unnoticed
    title: No client notices that a member shows the certificate of somebody else
    steps:
      - {fault: wrong-name, target: {not_role: leader, count: 1}, hold: 4s}
    objectives:
      - {stay: every-member, during: hold, tolerate: 1500ms}

  - id: authority-replaced-everywhere
    title: The members move to a new authority, one after another, and their clients are told too late
    blast_radius: {members: 3}
    steps:
      - {fault: authority-replaced, target: {count: 3}, with: {reconnect: true}, hold: 5s}
    objectives:
      - {stay: writes, during: hold, tolerate: 1500ms}
