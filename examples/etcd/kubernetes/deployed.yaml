# Deploys etcd into a new namespace for each run.
version: 1
name: etcd-deployed
kind: kubernetes
deploy: {manifests: [k8s/], within: 3m}
members: {statefulset: etcd, count: 3}
ports: {client: 2379}
helper_image: nicolaka/netshoot:v0.14
ready: {http: {url: "http://${member.host}:${member.port.client}/health", path: health, equals: "true"}, within: 2m}
metrics: {url: "http://${member.host}:${member.port.client}/metrics", every: 500ms, timeout: 500ms, page_age: 0s}
roles:
  leader:
    http:
      method: POST
      url: http://${member.host}:${member.port.client}/v3/maintenance/status
      body: "{}"
      path: leader
      equals_path: header.member_id
