# The three etcd containers from compose.yaml. Requires Docker, but not root.
version: 1
name: etcd-compose
kind: compose
class: etcd-3-containers

compose: {files: [compose.yaml]}
members: [etcd-1, etcd-2, etcd-3]
ports: {client: 2379, peer: 2380}

membership:
  list:
    url: http://${member.host}:${member.port.client}/v3/cluster/member/list
    body: '{"linearizable": true}'
    entries: members
    id: ID
    key: peerURLs.0                   # match by peer URL, because a member has no name until its first start
    equals: http://${member.host}:${member.port.peer}
  add:
    url: http://${member.host}:${member.port.client}/v3/cluster/member/add
    body: '{"peerURLs": ["http://${member.host}:${member.port.peer}"]}'
  remove:
    url: http://${member.host}:${member.port.client}/v3/cluster/member/remove
    body: '{"ID": "${member.id}"}'
  env: {ETCD_INITIAL_CLUSTER_STATE: existing}
  within: 30s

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
  timeout: 500ms
  names:
    - etcd_server_has_leader
    - etcd_server_is_leader
    - etcd_server_leader_changes_seen_total
