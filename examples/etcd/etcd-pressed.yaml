# Three local etcd members, each with its own file system for disk faults. Requires root.
version: 1
name: etcd-pressed
kind: process
class: etcd-3-disks
disk: 256mb

vars:
  etcd: etcd                          # override with --var etcd=/path/to/etcd

members: {count: 3, name: "etcd-${index}"}
ports: [client, peer]

command:
  - ${var.etcd}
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
  page_age: 0s  # the exporter has no cache
  timeout: 500ms
  names:
    - etcd_server_has_leader
    - etcd_server_is_leader
    - etcd_server_leader_changes_seen_total
