# The scenarios for `meshkit-chaos demo --history`. They cover five modules of a simulated system.
#
# The simulation has a leader but no gossip, shards or replicas, so the other indicators are stand-ins. `balanced` and
# `in-sync` write through node-3. Their scenarios pass when the seed chooses node-1, the leader, which is soon replaced. They
# fail when the seed chooses node-3, which stays away for the whole `hold`.
version: 1
environment: simulated-mesh.yaml

defaults:
  severity: high
  steady_state: {for: 1s, indicators: [one-leader]}
  rollback: {within: 10s}

indicators:
  one-leader: {promql: sum(etcd_server_is_leader), good: "== 1", description: exactly one member says that it leads}
  all-seen: {promql: sum(etcd_server_is_leader), good: "== 1", description: every member knows all others}
  shards-owned: {promql: sum(etcd_server_is_leader), good: "== 1", description: every shard has an owner}
  balanced:
    description: no member has more than one shard too many
    probe:
      http: {method: POST, url: "http://node-3:${member.port.client}/v3/kv/put", body: "{}"}
      every: 250ms
      need: any
  in-sync:
    description: every replica has every write
    probe:
      http: {method: POST, url: "http://node-3:${member.port.client}/v3/kv/put", body: "{}"}
      every: 250ms
      need: any

scenarios:
  - id: leader-killed
    title: A killed leader is replaced within five seconds
    owner: control-plane
    severity: critical
    modules: [leadership]
    tags: [smoke]
    steps:
      - {fault: kill, id: leader-dies, target: {role: leader}, hold: 6s}
    objectives:
      - {converge: one-leader, within: 5s}

  - id: leader-paused
    title: A frozen leader is replaced within five seconds
    owner: control-plane
    modules: [leadership]
    steps:
      - {fault: pause, id: leader-freezes, target: {role: leader}, hold: 6s}
    objectives:
      - {converge: one-leader, within: 5s}

  - id: death-is-gossiped
    title: A member's death is known to all within three seconds
    owner: control-plane
    modules: [gossip]
    steps:
      - {fault: kill, id: member-dies, target: {role: leader}, hold: 4s}
    objectives:
      - {converge: all-seen, within: 3s}

  - id: shards-find-owners
    title: The shards of a dead member have owners within six seconds
    owner: data-plane
    severity: critical
    modules: [shards]
    tags: [smoke]
    steps:
      - {fault: kill, id: owner-dies, target: {role: leader}, hold: 7s}
    objectives:
      - {converge: shards-owned, within: 6s}

  - id: rebalanced-after-restart
    title: Shards are spread evenly again within eight seconds of a restart
    owner: data-plane
    modules: [rebalancer, shards]
    steps:
      - {fault: stop, id: member-restarts, target: {names: [node-1, node-3], count: 1}, hold: 9s}
    objectives:
      - {converge: balanced, within: 8s}

  - id: replica-catches-up
    title: A frozen replica has every write within four seconds
    owner: storage
    modules: [replication]
    repeats: {up_to: 3, fail_at: 2}
    spread: 0s # no need to vary the injection time: this system has no lease or other cycle
    steps:
      - {fault: pause, id: replica-freezes, target: {names: [node-1, node-3], count: 1}, hold: 5s}
    objectives:
      - {converge: in-sync, within: 4s}
