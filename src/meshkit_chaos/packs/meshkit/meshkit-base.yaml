# What the scenarios need to know about MeshKit, wherever it runs.
# An environment that extends this file defines the members and their ports `control` and `metrics`.
version: 1
abstract: true

ready:
  http: {url: "http://${member.host}:${member.port.control}/control/peers", path: localNodeId, equals: "${member.name}"}
  within: 20s

roles:
  leader:
    http:
      url: http://${member.host}:${member.port.control}/control/leaders?scope=global-control
      path: tokens.0.leaderId
      equals: ${member.name}

drain:
  http:
    method: POST
    url: http://${member.host}:${member.port.control}/control/upgrade/drain
    headers: {Content-Type: application/json}
    body: '{"reason": "upgrade"}'
  until:
    http: {url: "http://${member.host}:${member.port.control}/control/upgrade", path: state, equals: 2}
  within: 10s

metrics:
  url: http://${member.host}:${member.port.metrics}/omnirelay/metrics
  every: 500ms
  timeout: 500ms
  page_age: 300ms # the default cache of OpenTelemetry's .NET exporter
  names:
    - mesh_gossip_members_peers
    - mesh_leadership_transitions_total_events_total
