# What the scenarios need to know about Redis Cluster, wherever it runs.
# An environment that extends this file defines the members and their port `client`.
version: 1
abstract: true

vars:
  cli: redis-cli
  login: ""                           # sent before each request, such as "AUTH '${secret.REDIS_PASSWORD}'\r\n"
  password: ""                        # for redis-cli, which forms the cluster, such as "${secret.REDIS_PASSWORD}"
  replicas: "1"                       # for each of the three masters

clients:
  - name: form
    once: true
    env: {PASSWORD: "${var.password}"}
    command:                          # does nothing if the nodes already have slots, such as from saved data
      - sh
      - -c
      - |
        [ -z "$PASSWORD" ] || export REDISCLI_AUTH="$PASSWORD"
        set -- ${joined.nodes}
        ${var.cli} -u "redis://$1" CLUSTER INFO | grep cluster_slots_assigned:16384 && exit
        exec ${var.cli} --cluster create "$@" --cluster-replicas ${var.replicas} --cluster-yes

joined:
  nodes: {item: "${member.host}:${member.port.client}", separator: " "}

ready:
  tcp: {address: "${member.host}:${member.port.client}", send: "${var.login}PING\r\n", expect: +PONG}
  within: 20s

roles:
  master-of-b:                        # the master that owns the slot of key b, and one third of all slots
    writes: true
    tcp:
      address: ${member.host}:${member.port.client}
      send: "${var.login}SET chaos:{b} 1\r\nPING\r\n"
      expect: "+OK\r\n+PONG"
      until: +PONG
  has-b:                              # that master and its replica
    tcp:
      address: ${member.host}:${member.port.client}
      send: "${var.login}READONLY\r\nGET chaos:{b}\r\nPING\r\n"
      expect: "$1\r\n"
      until: +PONG
  replica:
    tcp:
      address: ${member.host}:${member.port.client}
      send: "${var.login}INFO replication\r\nPING\r\n"
      expect: "role:slave\r\n"
      until: +PONG
