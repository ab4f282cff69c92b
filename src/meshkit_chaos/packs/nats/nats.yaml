# Three local NATS servers with JetStream. NATS has no built-in Prometheus metrics, so checks read the JSON monitoring
# endpoints and use the text-based client protocol.
version: 1
extends: nats-base.yaml
name: nats
kind: process
class: nats-3-loopback

vars:
  nats: nats-server                   # override with --var nats=/path/to/nats-server

members: {count: 3, name: "nats-${index}"}
ports: [client, monitor, cluster]

command:
  - ${var.nats}
  - --name=${member.name}
  - --addr=${member.host}
  - --port=${member.port.client}
  - --http_port=${member.port.monitor}
  - --cluster_name=mesh
  - --cluster=nats://${member.host}:${member.port.cluster}
  - --routes=${joined.routes}
  - --jetstream
  - --store_dir=${member.dir}/data

joined:
  routes: {item: "nats://${member.host}:${member.port.cluster}"}
