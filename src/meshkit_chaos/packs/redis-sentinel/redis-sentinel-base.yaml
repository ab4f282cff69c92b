# What the scenarios need to know about Redis with Sentinel, wherever it runs.
# An environment that extends this file defines the members and their port `main`.
version: 1
abstract: true

vars:
  cli: redis-cli
  login: ""                           # sent before each request, such as "AUTH '${secret.REDIS_PASSWORD}'\r\n"

joined:
  urls: {item: "redis://${member.host}:${member.port.main}", separator: " "}

clients:
  - name: first-write                 # writes a key that must survive every fault
    once: true
    env: {LOGIN: "${var.login}"}
    command:                          # retries until the write succeeds, because the primary may wait for its replicas
      - sh
      - -c
      - |
        write() { for url in ${joined.urls}; do printf '%sINCR chaos:kept\n' "$LOGIN" | ${var.cli} -u "$url"; done; }
        until write | grep -x '[0-9][0-9]*'; do sleep 0.2; done

ready:
  tcp: {address: "${member.host}:${member.port.main}", send: "${var.login}PING\r\n", expect: +PONG}
  within: 15s

roles:
  primary:
    tcp:
      address: ${member.host}:${member.port.main}
      send: "${var.login}INFO replication\r\nPING\r\n"
      expect: "role:master\r\n"
      until: +PONG
  replica:
    tcp:
      address: ${member.host}:${member.port.main}
      send: "${var.login}INFO replication\r\nPING\r\n"
      expect: "role:slave\r\n"
      until: +PONG
  sentinel:
    tcp:
      address: ${member.host}:${member.port.main}
      send: "${var.login}ROLE\r\nPING\r\n"
      expect: "$8\r\nsentinel\r\n"
      until: +PONG
