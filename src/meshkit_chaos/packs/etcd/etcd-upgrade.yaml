# Three etcd members that upgrade from another installed version.
version: 1
extends: etcd.yaml
name: etcd-upgrade
class: etcd-3-upgrade
vars:
  old_etcd: /usr/bin/etcd             # Debian 12's etcd-server is 3.4; override with --var old_etcd=/path/to/etcd
upgrade:
  from: {vars: {etcd: "${var.old_etcd}"}}
stop_within: 10s                      # a member that shuts down waits for its open requests
