# Three local etcd members. Does not require root.
version: 1
name: etcd
kind: process
class: etcd-3-loopback

vars:
  etcd: etcd                          # override with --var etcd=/path/to/etcd
  serializable: "false"               # "true" lets a member answer reads without asking the leader

members: {count: 3, name: "etcd-${index}"}
ports: [client, peer]

# These are etcd's defaults. Replace them with your own settings to test your configuration.
command:
  - ${var.etcd}
  - --heartbeat-interval=100
  - --election-timeout=1000
  - --pre-vote=true                   # the default since 3.5
  - --name=${member.name}
  - --data-dir=${member.dir}/data
  - --listen-client-urls=http://${member.host}:${member.port.client}
  - --advertise-client-urls=http://${member.host}:${member.port.client}
  - --listen-peer-urls=http://${member.host}:${member.port.peer}
  - --initial-advertise-peer-urls=http://${member.host}:${member.port.peer}
  - --initial-cluster=${joined.cluster}
  - --initial-cluster-state=new
  - --logger=zap
  - --log-level=warn

joined:
  cluster: {item: "${member.name}=http://${member.host}:${member.port.peer}"}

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
  names:
    - etcd_server_has_leader
    - etcd_server_is_leader
    - etcd_server_leader_changes_seen_total
