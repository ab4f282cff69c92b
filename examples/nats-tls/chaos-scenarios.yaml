# Certificate faults on servers that reload their certificates on a signal. README.md lists the expected results.
version: 1
environment: nats-tls.yaml

defaults:
  owner: mesh-team
  severity: high
  modules: [transport]
  steady_state: {for: 2s, indicators: [healthy]}
  rollback: {within: 20s}

indicators:
  healthy:
    probe:
      http: {url: "https://${member.host}:${member.port.monitor}/healthz", path: status, equals: ok}
      every: 400ms
      timeout: 1s
      need: all
    description: every server tells a new client that it is well
  reloaded:
    probe: {certificate: true}
    description: every member serves the certificate that is in its file

scenarios:
  - id: rotated-by-a-signal
    title: No client notices that a server read a new certificate
    steps:
      - {fault: certificate-rotated, target: {role: leader}, with: {reconnect: true}, hold: 4s}
    objectives:
      - {stay: healthy, during: hold, tolerate: 1500ms}
      - {stay: reloaded, during: hold, tolerate: 2500ms}

  - id: expired-unnoticed
    title: No client notices that a server's certificate has expired
    steps:
      - {fault: certificate-expired, target: {not_role: leader, count: 1}, hold: 4s}
    objectives:
      - {stay: healthy, during: hold, tolerate: 1500ms}
