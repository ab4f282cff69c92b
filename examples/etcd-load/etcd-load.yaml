# Three local etcd members and a load generator, which is a native binary built from the source in mesh-load/.
version: 1
name: etcd-load
kind: process
class: etcd-3-loopback-load

vars:
  etcd: etcd                          # override with --var etcd=/path/to/etcd

binaries:
  mesh-load:
    path: mesh-load/target/release/mesh-load
    build: [cargo, build, --release, --locked, --offline, --manifest-path, mesh-load/Cargo.toml, --target-dir, mesh-load/target]
    timeout: 10m
    forbid_output: ["warning:"]       # fail the build on any compiler warning
    native: required

members: {count: 3, name: "etcd-${index}"}
ports: [client, peer]

command:
  - ${var.etcd}
  - --name
  - ${member.name}
  - --data-dir
  - ${member.dir}/data
  - --listen-client-urls
  - http://${member.host}:${member.port.client}
  - --advertise-client-urls
  - http://${member.host}:${member.port.client}
  - --listen-peer-urls
  - http://${member.host}:${member.port.peer}
  - --initial-advertise-peer-urls
  - http://${member.host}:${member.port.peer}
  - --initial-cluster
  - ${joined.cluster}
  - --initial-cluster-state
  - new
  - --initial-cluster-token
  - etcd-load
  - --logger
  - zap
  - --log-level
  - warn

joined:
  cluster: {item: "${member.name}=http://${member.host}:${member.port.peer}"}
  endpoints: {item: "${member.host}:${member.port.client}"}

ready:
  http: {url: "http://${member.host}:${member.port.client}/health", path: health, equals: "true"}
  within: 20s

clients:
  - name: load
    ports: [metrics]
    command:
      - ${binary.mesh-load}
      - --listen
      - ${member.host}:${member.port.metrics}
      - --endpoints
      - ${joined.endpoints}
      - --rate
      - "100"
      - --timeout
      - 600ms
      - --attempt
      - 250ms
      - --request
      - 'POST /v3/kv/put {"key": "bG9hZA==", "value": "dg=="}'
      - --request
      - 'POST /v3/kv/range {"key": "bG9hZA=="}'
      - --expect
      - header
    metrics: http://${member.host}:${member.port.metrics}/metrics
    ready:
      http: {url: "http://${member.host}:${member.port.metrics}/health", path: health, equals: "true"}
      within: 5s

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
  every: 200ms
  page_age: 0s  # the exporter has no cache
  names:
    - etcd_server_has_leader
    - etcd_server_is_leader
    - mesh_load_availability
    - mesh_load_latency_seconds_bucket
    - mesh_load_latency_seconds_count
    - mesh_load_latency_seconds_sum
    - mesh_load_requests_total

stop_within: 2s
