# Three local etcd members. Does not require root.
version: 1
extends: etcd-base.yaml
name: etcd
kind: process
class: etcd-3-loopback

vars:
  etcd: etcd                          # override with --var etcd=/path/to/etcd
  pre_vote: "true"                    # the default since etcd 3.5. README.md shows the effect of "false".

members: {count: 3, name: "etcd-${index}"}
ports: [client, peer]

# These are etcd's defaults. Replace them with your own settings to test your configuration.
command:
  - ${var.etcd}
  - --heartbeat-interval=100
  - --election-timeout=1000
  - --pre-vote=${var.pre_vote}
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
