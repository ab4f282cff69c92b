# Node failures in Redis Cluster. Based on https://redis.io/docs/latest/operate/oss_and_stack/reference/cluster-spec/
#   meshkit-chaos run --tag smoke
#   meshkit-chaos run
# The keys chaos:{a}, chaos:{b} and chaos:{c} belong to different masters, so together they cover the whole cluster.
version: 1
environment: redis-cluster.yaml

defaults:
  owner: mesh-team
  severity: high
  modules: [slots]
  steady_state: {for: 2s, within: 30s, indicators: [everything]}
  spread: 1s # vary the injection time, so that runs hit different points between two cluster pings
  rollback: {within: 30s, verify: [whole]}
  invariants:
    - {always: one-at-most, tolerate: 1s} # a master that resumes takes writes until it hears of its successor

indicators:
  write-a:
    probe:
      writes: true
      tcp:
        address: ${member.host}:${member.port.client}
        send: "${var.login}SET chaos:{a} 1\r\nPING\r\n"
        expect: "+OK\r\n+PONG"
        until: +PONG
      timeout: 500ms
    promql: sum(probe_success{probe="write-a"})
    good: "== 1"
  write-b:
    probe:
      writes: true
      tcp:
        address: ${member.host}:${member.port.client}
        send: "${var.login}SET chaos:{b} 1\r\nPING\r\n"
        expect: "+OK\r\n+PONG"
        until: +PONG
      timeout: 500ms
    promql: sum(probe_success{probe="write-b"})
    good: "== 1"
    description: exactly one node takes writes for b
  write-c:
    probe:
      writes: true
      tcp:
        address: ${member.host}:${member.port.client}
        send: "${var.login}SET chaos:{c} 1\r\nPING\r\n"
        expect: "+OK\r\n+PONG"
        until: +PONG
      timeout: 500ms
    promql: sum(probe_success{probe="write-c"})
    good: "== 1"
  everything:
    promql: sum(probe_success{probe=~"write-.*"})
    good: "== 3"
    description: each third of the keys has exactly one node that takes writes
  others:
    promql: sum(probe_success{probe=~"write-[ac]"})
    good: "== 2"
    description: writes are taken for the thirds of a and c
  replicated:
    probe:
      tcp:
        address: ${member.host}:${member.port.client}
        send: "${var.login}INFO replication\r\nPING\r\n"
        expect: "master_link_status:up\r\n"
        until: +PONG
      timeout: 500ms
    promql: sum(probe_success{probe="replicated"})
    good: "== 3"
    description: all replicas follow their masters
  whole:
    promql: sum(probe_success{probe=~"write-.*|replicated"})
    good: "== 6"
    description: every master takes writes, and has a replica that follows
  one-at-most:
    promql: max(sum by (probe) (probe_success{probe=~"write-.*"}))
    good: "<= 1"
    good_when_down: true
    description: no third of the keys has two nodes that take writes

scenarios:
  - id: master-killed
    title: When a master crashes, its replica takes its writes within six seconds
    description: >-
      Look at cluster-node-timeout (15 s, here 2 s): after that the others call the master failed, and its replica stands for election
      half a second to a second later.
    tags: [smoke]
    prerequisites: &together [{indicator: replicated, within: 30s}]
    steps:
      - {fault: kill, id: crash, target: {role: master-of-b}, hold: 8s}
    objectives:
      - {converge: everything, within: 6s}

  - id: master-stopped
    title: When a master is asked to end, its replica takes its writes within six seconds
    description: >-
      It does not hand over by itself. Where seconds matter, let your deployment send CLUSTER FAILOVER to its replica first.
    prerequisites: *together
    steps:
      - {fault: stop, id: deployment, target: {role: master-of-b}, hold: 8s}
    objectives:
      - {converge: everything, within: 6s}

  - id: master-frozen
    title: When a frozen master thaws, it takes no more writes after a second
    description: >-
      What it takes until it hears that it was replaced is lost. Look at cluster-node-timeout (15 s): a master that reached nobody for so
      long refuses writes by itself.
    prerequisites: *together
    steps:
      - {fault: pause, id: freeze, target: {role: master-of-b}, hold: 8s}
    objectives:
      - {converge: everything, within: 6s}
      - {recover: everything, within: 1s, disturbance: optional, id: no-second-master}

  - id: replica-killed
    title: When a replica crashes, no write fails
    description: "Look at min-replicas-to-write (0): with one, a master without its replica refuses writes."
    prerequisites: *together
    steps:
      - {fault: kill, id: crash, target: {role: replica, count: 1}, hold: 5s}
    objectives:
      - {stay: everything, during: hold, tolerate: 500ms}
      # By default, Redis 7 waits five seconds before a full synchronisation (repl-diskless-sync-delay).
      - {recover: replicated, within: 10s, disturbance: optional}

  - id: third-lost
    title: When a master and its replica crash, the other two thirds of the keys can still be written
    description: >-
      Look at cluster-require-full-coverage (yes): one slot without a master stops all of them. With `no`, only its own keys are away.
    prerequisites: *together
    blast_radius: {members: 2}
    steps:
      - {fault: kill, id: crash, target: {role: has-b}, hold: 8s}
    objectives:
      - {stay: others, during: hold, tolerate: 500ms}
      - {recover: everything, within: 6s}

  - id: upgrade
    title: While all nodes are restarted in turn, no third of the keys is without writes for more than five seconds
    description: >-
      A master that comes back takes no writes for two seconds, and no setting changes that. Look at what your deployment waits for: the
      next node may end when every master takes writes and has its replica again.
    timeout: 3m
    prerequisites: *together
    steps:
      - fault: rolling-restart
        id: upgrade
        target: {share: 100%}
        between: {until: whole, timeout: 30s}
    objectives:
      - {stay: everything, during: inject, tolerate: 5s}
      - {recover: everything, within: 6s, disturbance: optional, id: all-back}
