# Three local PostgreSQL servers managed by Patroni, and the etcd that stores Patroni's leader lock.
version: 1
extends: patroni-base.yaml
name: patroni
kind: process
class: patroni-3-loopback
user: postgres # PostgreSQL does not run as root

vars: # Patroni's defaults, in seconds. To try another value, pass for example --var ttl=20
  ttl: "30"
  loop_wait: "10"
  retry_timeout: "10"
  failsafe: "false" # with failsafe_mode set to "true", the primary keeps its role while etcd is down

dependencies:
  - name: store
    ports: [client, peer]
    command:
      - etcd
      - --name=store
      - --data-dir=${member.dir}/data
      - --listen-client-urls=http://${member.host}:${member.port.client}
      - --advertise-client-urls=http://${member.host}:${member.port.client}
      - --listen-peer-urls=http://${member.host}:${member.port.peer}
      - --initial-advertise-peer-urls=http://${member.host}:${member.port.peer}
      - --initial-cluster=store=http://${member.host}:${member.port.peer}
    ready:
      http: {url: "http://${member.host}:${member.port.client}/health", path: health, equals: "true"}

members: {count: 3, name: "pg-${index}"}
ports: [sql, rest]
command: [patroni, "${member.dir}/patroni.yaml"]
env: # the location of initdb and postgres on Debian and Ubuntu
  PATH: /usr/lib/postgresql/18/bin:/usr/lib/postgresql/17/bin:/usr/lib/postgresql/16/bin:/usr/lib/postgresql/15/bin:/usr/lib/postgresql/14/bin:/usr/bin:/bin
files:
  patroni.yaml: |
    scope: chaos
    name: ${member.name}
    restapi:
      listen: ${member.host}:${member.port.rest}
      connect_address: ${member.host}:${member.port.rest}
    etcd3:
      host: ${dependency.store.host}:${dependency.store.port.client}
    bootstrap:
      dcs:
        ttl: ${var.ttl}
        loop_wait: ${var.loop_wait}
        retry_timeout: ${var.retry_timeout}
        failsafe_mode: ${var.failsafe}
        postgresql: {use_pg_rewind: true}
      initdb: [{encoding: UTF8}, {locale: C}, data-checksums]
    postgresql:
      listen: ${member.host}:${member.port.sql}
      connect_address: ${member.host}:${member.port.sql}
      data_dir: ${member.dir}/data
      pgpass: ${member.dir}/pgpass
      authentication:
        superuser: {username: postgres}
        replication: {username: replicator}
      basebackup: [{checkpoint: fast}]
      pg_hba:
        - host all all 127.0.0.1/32 trust
        - host replication replicator 127.0.0.1/32 trust
      parameters: {unix_socket_directories: "", shared_buffers: 16MB, max_connections: 40}
stop_within: 30s
