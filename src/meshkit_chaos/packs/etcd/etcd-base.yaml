# What the scenarios need to know about etcd, wherever it runs.
# An environment that extends this file defines the members and their port `client`.
version: 1
abstract: true

vars:
  serializable: "false"               # "true" lets a member answer reads without asking the leader

ready:
  http: {url: "http://${member.host}:${member.port.client}/health", path: health, equals: "true"}
  within: 20s

roles:
  leader:
    http:
      method: POST
      url: http://${member.host}:${member.port.client}/v3/maintenance/status
      body: "{}"
      path: leader
      equals_path: header.member_id

metrics:
  url: http://${member.host}:${member.port.client}/metrics
  every: 500ms
  page_age: 0s  # the exporter has no cache
  names:
    - etcd_server_has_leader
    - etcd_server_is_leader
    - etcd_server_leader_changes_seen_total
