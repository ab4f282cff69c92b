# Three local ZooKeeper servers. Checks use four-letter commands for server state, and the client protocol for writes.
version: 1
extends: zookeeper-base.yaml
name: zookeeper
kind: process
class: zookeeper-3-loopback

vars:
  zookeeper: /usr/share/zookeeper/bin/zkServer.sh   # Debian's path. In the upstream archive, use bin/zkServer.sh.

members: {count: 3, name: "zk-${index}"}
ports: [client, peer, election]
command: ["${var.zookeeper}", start-foreground, "${member.dir}/zoo.cfg"]
env:
  JMXDISABLE: "true"
  SERVER_JVMFLAGS: -Xmx128m -Dzookeeper.admin.enableServer=false -Dzookeeper.root.logger=INFO,CONSOLE

# Put your own settings here to test your configuration. ZooKeeper's sample configuration has a tickTime of 2000.
files:
  data/myid: "${member.index}\n"
  zoo.cfg: |
    tickTime=500
    initLimit=10
    syncLimit=5
    dataDir=${member.dir}/data
    clientPortAddress=${member.host}
    clientPort=${member.port.client}
    4lw.commands.whitelist=srvr
    ${joined.servers}

joined:
  servers: {item: "server.${member.index}=${member.host}:${member.port.peer}:${member.port.election}", separator: "\n"}
