# What the scenarios need to know about RabbitMQ, wherever it runs.
# An environment that extends this file defines the members and their ports `api` and `metrics`.
version: 1
abstract: true

vars:
  authorization: Basic Z3Vlc3Q6Z3Vlc3Q= # guest:guest. For another user, refer to a secret.
  node_prefix: "" # a node's name is the member's name between these two, such as rabbit@ and ""
  node_suffix: "@localhost"

joined:
  apis: {item: "http://${member.host}:${member.port.api}", separator: " "}

ready:
  http: {url: "http://${member.host}:${member.port.api}/api/health/checks/local-alarms", headers: &login {Authorization: "${var.authorization}"}}
  within: 3m

clients:
  - name: queue
    once: true
    env: {HEADER: "Authorization: ${var.authorization}"}
    command:
      - sh
      - -c
      - |
        set -- ${joined.apis}
        until curl -sf -H "$HEADER" "$1/api/nodes" | grep -o '"running":true' | wc -l | grep -qx $#; do sleep 0.5; done
        exec curl -sSf -H "$HEADER" -XPUT "$1/api/queues/%2F/orders" -d "$0"
      - '{"durable": true, "arguments": {"x-queue-type": "quorum", "x-max-length": 100}}'

roles:
  leader:
    http: {url: "http://${member.host}:${member.port.api}/api/queues/%2F/orders", headers: *login, path: leader, equals: "${var.node_prefix}${member.name}${var.node_suffix}"}

metrics:
  url: http://${member.host}:${member.port.metrics}/metrics
  every: 1s
  page_age: 0s  # the exporter has no cache
