# Three local etcd members that can be removed and added through etcd's membership API. Does not require root.
version: 1
name: etcd-members
kind: process
class: etcd-3-members

vars:
  etcd: etcd                          # override with --var etcd=/path/to/etcd

members: {count: 3, name: "etcd-${index}"}
ports: [client, peer]

# The initial cluster state is not a flag here, so that `membership.env` can set it to "existing" for a joining member.
command:
  - ${var.etcd}
  - --name=${member.name}
  - --data-dir=${member.dir}/data
  - --listen-client-urls=http://${member.host}:${member.port.client}
  - --advertise-client-urls=http://${member.host}:${member.port.client}
  - --listen-peer-urls=http://${member.host}:${member.port.peer}
  - --initial-advertise-peer-urls=http://${member.host}:${member.port.peer}
  - --initial-cluster=${joined.cluster}
  - --logger=zap
  - --log-level=warn

joined:
  cluster: {item: "${member.name}=http://${member.host}:${member.port.peer}"}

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
