# Resource faults: limits on a member's CPU, memory, disk and file descriptors.
#   meshkit-chaos run --file chaos-scenarios-pressed.yaml
version: 1
environment: etcd-pressed.yaml

defaults:
  owner: mesh-team
  severity: high
  modules: [leadership, replication]
  steady_state: {for: 2500ms, indicators: [one-leader, writes]}
  spread: 2s # vary the injection time, so that runs hit different points between two heartbeats
  rollback: {within: 30s}
  guard_rails: [{indicator: writes, bad_for: 15s}]

indicators:
  one-leader:
    promql: sum(etcd_server_is_leader)
    good: "== 1"
    description: exactly one member says that it leads
  writes:
    probe:
      writes: true
      http:
        method: POST
        url: http://${member.host}:${member.port.client}/v3/kv/put
        body: '{"key": "Y2hhb3M=", "value": "MQ=="}'
      every: 400ms
      timeout: 1s
      need: any
    description: some member takes a write within a second

scenarios:
  - id: leader-disk-full
    title: Where the leader's disk is full, another member takes over and writes pause for three seconds at most
    steps: [{fault: disk-full, id: full, target: {role: leader}, hold: 12s}]
    objectives: [{stay: writes, during: hold, tolerate: 3s}]

  - id: majority-disk-full
    title: Writes go on although two of three disks are full
    blast_radius: {members: 2}
    steps: [{fault: disk-full, id: full, target: {count: 2}, hold: 15s}]
    objectives: [{stay: writes, during: hold, tolerate: 3s}]

  - id: leader-starved
    title: A leader that gets a fiftieth of a processor holds up writes for three seconds at most
    steps: [{fault: cpu-pressure, id: starved, target: {role: leader}, with: {share: 2%}, hold: 8s}]
    objectives: [{stay: writes, during: hold, tolerate: 3s}]

  - id: leader-out-of-files
    title: Whoever is connected goes on although the leader can open nothing more
    steps: [{fault: descriptors, id: leak, target: {role: leader}, with: {left: 0}, hold: 8s}]
    objectives: [{stay: writes, during: hold, tolerate: 3s}]

  - id: leader-disk-slow
    title: A leader whose disk does two things a second does not make writes wait for more than a second
    steps: [{fault: io-pressure, id: slow, target: {role: leader}, with: {operations: 2}, hold: 10s}]
    objectives: [{stay: writes, during: hold, tolerate: 3s}]

  - id: leader-short-of-memory
    title: A leader that may have no more than 2 MB besides what it has is killed or goes on, and writes pause for three seconds at most
    steps: [{fault: memory-pressure, id: short, target: {role: leader}, with: {left: 2mb}, hold: 10s}]
    objectives: [{stay: writes, during: hold, tolerate: 3s}]
