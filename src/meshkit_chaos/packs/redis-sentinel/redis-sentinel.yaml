# Three local Redis servers and three Sentinels. Redis has no built-in Prometheus metrics, so checks use the
# text-based Redis protocol.
version: 1
extends: redis-sentinel-base.yaml
name: redis-sentinel
kind: process
class: redis-3-sentinel-3-loopback

vars:
  redis: redis-server                 # override with --var redis=/path/to/redis-server
  sentinel: redis-sentinel
  appendonly: "yes"                   # Redis default: no
  min_replicas: "0"                   # min-replicas-to-write (Redis default: 0)
  protected_mode: "yes"

ports: [main]
members:
  - name: redis-1                     # the initial primary
    command: [&redis "${var.redis}", &conf "${member.dir}/redis.conf"]
    files:
      redis.conf: &settings |
        bind ${member.host}
        port ${member.port.main}
        dir ${member.dir}
        protected-mode ${var.protected_mode}
        appendonly ${var.appendonly}
        save ""
        repl-diskless-sync-delay 0
        min-replicas-to-write ${var.min_replicas}
  - name: redis-2
    command: &replica [*redis, *conf, --replicaof, "${joined.first-host}", "${joined.first-port}"]
    files: &own {redis.conf: *settings}
  - {name: redis-3, command: *replica, files: *own}
  - name: sentinel-1
    command: &sentinel ["${var.sentinel}", "${member.dir}/sentinel.conf"]
    files: &files
      sentinel.conf: |                # written only at deployment, because a Sentinel saves its state in this file
        bind ${member.host}
        port ${member.port.main}
        dir ${member.dir}
        protected-mode ${var.protected_mode}
        sentinel monitor mesh ${joined.first-host} ${joined.first-port} 2
        sentinel down-after-milliseconds mesh 1000
        sentinel failover-timeout mesh 10000
  - {name: sentinel-2, command: *sentinel, files: *files}
  - {name: sentinel-3, command: *sentinel, files: *files}

joined:
  first-host: {item: "${member.host}", of: [redis-1]}
  first-port: {item: "${member.port.main}", of: [redis-1]}
