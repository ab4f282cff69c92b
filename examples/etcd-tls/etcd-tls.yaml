# Three etcd members that require mutual TLS from peers and clients. Each run issues its own certificates.
version: 1
name: etcd-tls
kind: process
class: etcd-3-tls

vars:
  etcd: etcd                          # override with --var etcd=/path/to/etcd

members: {count: 3, name: "etcd-${index}"}
ports: [client, peer]

certificates:
  port: peer                          # verify certificates on this port: the client port answers only after a member has joined

command:
  - ${var.etcd}
  - --name=${member.name}
  - --data-dir=${member.dir}/data
  - --listen-client-urls=https://${member.host}:${member.port.client}
  - --advertise-client-urls=https://${member.host}:${member.port.client}
  - --listen-peer-urls=https://${member.host}:${member.port.peer}
  - --initial-advertise-peer-urls=https://${member.host}:${member.port.peer}
  - --initial-cluster=${joined.cluster}
  - --initial-cluster-state=new
  - --client-cert-auth
  - --cert-file=${certificate.cert}
  - --key-file=${certificate.key}
  - --trusted-ca-file=${certificate.authority}
  - --peer-client-cert-auth
  - --peer-cert-file=${certificate.cert}
  - --peer-key-file=${certificate.key}
  - --peer-trusted-ca-file=${certificate.authority}
  - --logger=zap
  - --log-level=warn

joined:
  cluster: {item: "${member.name}=https://${member.host}:${member.port.peer}"}

ready:
  http: {url: "https://${member.host}:${member.port.client}/health", path: health, equals: "true"}
  within: 20s

roles:
  leader:
    http:
      method: POST
      url: https://${member.host}:${member.port.client}/v3/maintenance/status
      body: "{}"
      path: leader
      equals_path: header.member_id

metrics:
  url: https://${member.host}:${member.port.client}/metrics
  every: 500ms
  page_age: 0s  # the exporter has no cache
  timeout: 500ms
  names:
    - etcd_server_has_leader
    - etcd_server_is_leader
    - etcd_server_leader_changes_seen_total
