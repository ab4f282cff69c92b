# The scenarios for `meshkit-chaos demo --history`. They cover five modules of a simulated system.
version: 1
environment: simulated-mesh.yaml

defaults:
  severity: high
  steady_state: {for: 1s, indicators: [one-leader]}
  rollback: {within: 10s}

indicators:
  one-leader: {promql: sum(etcd_server_is_leader), good: "== 1", description: exactly one member says that it leads}
  all-seen: {promql: min(mesh_members_seen), good: "== 3", description: every member knows all others}
  shards-owned: {promql: sum(mesh_shards_unowned), good: "== 0", description: every shard has an owner}
  balanced: {promql: max(mesh_shards_imbalance), good: "<= 1", description: no member has more than one shard too many}
  in-sync: {promql: min(mesh_replicas_in_sync), good: "== 3", description: every replica has every write}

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
      - {fault: kill, id: member-dies, target: {not_role: leader, count: 1}, hold: 4s}
    objectives:
      - {converge: all-seen, within: 3s}

  - id: shards-find-owners
    title: The shards of a dead member have owners within six seconds
    owner: data-plane
    severity: critical
    modules: [shards]
    tags: [smoke]
    steps:
      - {fault: kill, id: owner-dies, target: {not_role: leader, count: 1}, hold: 7s}
    objectives:
      - {converge: shards-owned, within: 6s}

  - id: rebalanced-after-restart
    title: Shards are spread evenly again within eight seconds of a restart
    owner: data-plane
    modules: [rebalancer, shards]
    steps:
      - {fault: restart, id: member-restarts, target: {not_role: leader, count: 1}}
    objectives:
      - {converge: balanced, within: 8s}

  - id: replica-catches-up
    title: A frozen replica has every write within four seconds
    owner: storage
    modules: [replication]
    repeats: {up_to: 3, fail_at: 2}
    spread: 0s # no need to vary the injection time: this system has no lease or other cycle
    steps:
      - {fault: pause, id: replica-freezes, target: {not_role: leader, count: 1}, hold: 5s}
    objectives:
      - {converge: in-sync, within: 4s}
