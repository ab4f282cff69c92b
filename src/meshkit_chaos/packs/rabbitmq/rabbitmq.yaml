# Three local RabbitMQ nodes, the Erlang port mapper (epmd), and the quorum queue "orders" with a replica on each node.
version: 1
extends: rabbitmq-base.yaml
name: rabbitmq
kind: process
class: rabbitmq-3-loopback
user: rabbitmq # RabbitMQ does not run as root

vars: # RabbitMQ's defaults. To try another value, pass for example --var partitions=autoheal
  net_ticktime: "60" # seconds until an unresponsive node is declared down, plus or minus 25%
  partitions: ignore # cluster_partition_handling
  server: /usr/lib/rabbitmq/bin/rabbitmq-server

dependencies:
  - name: names # epmd runs separately, or killing the node that started it would kill epmd too
    ports: [main]
    command: [epmd, -address, "${member.host}", -port, "${member.port.main}"]
    ready: {tcp: {address: "${member.host}:${member.port.main}"}}

members: {count: 3, name: "rabbit-${index}"}
ports: [amqp, dist, api, metrics]
command: ["${var.server}"]
env:
  HOME: ${member.dir}
  ERL_EPMD_ADDRESS: ${dependency.names.host}
  ERL_EPMD_PORT: ${dependency.names.port.main}
  RABBITMQ_NODENAME: ${member.name}@localhost
  RABBITMQ_DIST_PORT: ${member.port.dist}
  RABBITMQ_CONFIG_FILE: ${member.dir}/rabbitmq.conf
  RABBITMQ_ENABLED_PLUGINS_FILE: ${member.dir}/plugins
  RABBITMQ_MNESIA_BASE: ${member.dir}/mnesia
  RABBITMQ_LOG_BASE: ${member.dir}/log
  RABBITMQ_LOGS: "-"
  RABBITMQ_PID_FILE: ${member.dir}/pid
  RABBITMQ_GENERATED_CONFIG_DIR: ${member.dir}/config
  RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: -kernel inet_dist_use_interface {127,0,0,1} net_ticktime ${var.net_ticktime} +S 1:1
joined:
  nodes: {item: "cluster_formation.classic_config.nodes.${member.index} = ${member.name}@localhost", separator: "\n"}
files:
  .erlang.cookie: chaos-on-loopback
  plugins: "[rabbitmq_management,rabbitmq_prometheus]."
  rabbitmq.conf: |
    listeners.tcp.1 = ${member.host}:${member.port.amqp}
    management.tcp.ip = ${member.host}
    management.tcp.port = ${member.port.api}
    prometheus.tcp.ip = ${member.host}
    prometheus.tcp.port = ${member.port.metrics}
    cluster_partition_handling = ${var.partitions}
    cluster_formation.peer_discovery_backend = classic_config
    ${joined.nodes}
stop_within: 60s
