# Six local Redis servers, which a setup client joins into a cluster of three masters with one replica each.
# Redis has no built-in Prometheus metrics, so checks use the text-based Redis protocol.
version: 1
extends: redis-cluster-base.yaml
name: redis-cluster
kind: process
class: redis-cluster-6-loopback

vars:
  redis: redis-server                 # override with --var redis=/path/to/redis-server
  full_coverage: "yes"                # cluster-require-full-coverage (Redis default: yes)
  protected_mode: "yes"               # must be "no" with `network: isolated`

members: {count: 6, name: "redis-${index}"}
ports: [client, bus]
command: ["${var.redis}", "${member.dir}/redis.conf"]

# Put your own settings here to test your configuration. Redis's default cluster-node-timeout is 15000.
files:
  redis.conf: |
    bind ${member.host}
    port ${member.port.client}
    dir ${member.dir}
    protected-mode ${var.protected_mode}
    appendonly yes
    save ""
    repl-diskless-sync-delay 0
    cluster-enabled yes
    cluster-port ${member.port.bus}
    cluster-config-file nodes.conf
    cluster-node-timeout 2000
    cluster-require-full-coverage ${var.full_coverage}
