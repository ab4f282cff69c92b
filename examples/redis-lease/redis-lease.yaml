# Three nodes that elect a leader through a lease in Redis. Redis is a dependency, not a member.
version: 1
name: redis-lease
kind: process
class: redis-lease-3-loopback

vars:
  redis: redis-server                 # override with --var redis=/path/to/valkey-server
  python: python3
  lease: "4000"                       # lease duration, in milliseconds
  look: "1000"                        # how often each node checks the lease, in milliseconds

dependencies:
  - name: store
    command: ["${var.redis}", "${member.dir}/redis.conf"]
    files:
      redis.conf: |                   # persist writes: if a crash lost the lease, a second node could take it
        bind ${member.host}
        port ${member.port.main}
        dir ${member.dir}
        appendonly yes
        appendfsync always
        save ""
    ports: [main]
    ready: {tcp: {address: "${member.host}:${member.port.main}", send: "PING\r\n", expect: +PONG}, within: 15s}

members: {count: 3, name: "node-${index}"}
ports: [http]
command:
  - ${var.python}
  - ${environment.dir}/node.py
  - ${member.name}
  - ${member.host}
  - ${member.port.http}
  - ${dependency.store.host}
  - ${dependency.store.port.main}
  - ${var.lease}
  - ${var.look}
ready: {http: {url: "http://${member.host}:${member.port.http}/"}, within: 15s}
roles:
  leader: {http: {url: "http://${member.host}:${member.port.http}/leader"}}
metrics:
  url: http://${member.host}:${member.port.http}/metrics
  every: 100ms
  page_age: 0s  # the exporter has no cache
  names: [lease_is_leader]
