# Upgrades of etcd under load. Based on https://etcd.io/docs/v3.5/upgrades/upgrade_3_5/
#   meshkit-chaos run --file chaos-scenarios-upgrade.yaml
version: 1
environment: etcd-upgrade.yaml

defaults:
  owner: mesh-team
  severity: high
  modules: [replication]
  steady_state: {for: 2s, within: 20s, indicators: [one-leader]}
  rollback: {within: 20s, verify: [all-healthy]}

indicators:
  one-leader:
    promql: sum(etcd_server_is_leader)
    good: "== 1"
    description: exactly one member says that it leads
  all-healthy:
    probe:
      http: {url: "http://${member.host}:${member.port.client}/health", path: health, equals: "true"}
      every: 200ms
      timeout: 1s
      need: all
    description: every member has a leader and takes part
  writes:
    probe:
      writes: true
      http:
        method: POST
        url: http://${member.host}:${member.port.client}/v3/kv/put
        body: '{"key": "Y2hhb3M=", "value": "MQ=="}'
      every: 200ms
      timeout: 500ms
      need: any
    description: a client that knows all members gets a write done within half a second

workloads:
  register:                           # each member has one client, which reads and writes the same key
    model: register
    members: each
    every: 100ms
    timeout: 400ms
    operations:
      read:
        http:
          method: POST
          url: http://${member.host}:${member.port.client}/v3/kv/range
          body: '{"key": "${key.base64}", "serializable": ${var.serializable}}'
        value: {path: kvs.0.value, base64: true}
      write:
        http:
          method: POST
          url: http://${member.host}:${member.port.client}/v3/kv/put
          body: '{"key": "${key.base64}", "value": "${value.base64}"}'
      cas:
        http:
          method: POST
          url: http://${member.host}:${member.port.client}/v3/kv/txn
          body: >-
            {"compare": [{"key": "${key.base64}", "target": "VALUE", "value": "${old.base64}"}],
            "success": [{"requestPut": {"key": "${key.base64}", "value": "${value.base64}"}}]}
          path: succeeded
          equals: true
        fail: '^\{"header"'           # etcd answered, and the comparison was false
  # A register hides a lost write once it is written again, so this set keeps each number in its own etcd key.
  # If you rename it, keep the name's length: ${key.base64} must end without padding.
  numbers:
    model: set
    members: each
    every: 100ms
    timeout: 400ms
    operations:
      add:
        http:
          method: POST
          url: http://${member.host}:${member.port.client}/v3/kv/put
          body: '{"key": "${key.base64}${value.base64}", "value": "${value.base64}"}'
      read:                           # "Og==" is ":", the character after "9"
        http:
          method: POST
          url: http://${member.host}:${member.port.client}/v3/kv/range
          body: '{"key": "${key.base64}", "range_end": "${key.base64}Og=="}'
        value: {pattern: '"value": ?"([^"]+)"', base64: true}

scenarios:
  - id: new-version
    title: While all members move to the new version, no write is lost
    description: Check whether the two versions are more than one minor version apart.
    steps:
      - {fault: upgrade, id: upgrade, target: {share: 100%}, between: {until: all-healthy, timeout: 20s}}
      - {wait: 6s} # etcd raises the cluster version a few seconds after the last member
    objectives:
      - {consistent: register}
      - {consistent: numbers}
      - {stay: writes, during: inject, tolerate: 5s}

  - id: mixed-leader-killed
    title: When the leader crashes halfway through the upgrade, no write is lost
    description: Check whether members of both versions can elect a leader together.
    steps:
      - {fault: upgrade, id: first, target: {count: 1}}
      - {until: all-healthy, timeout: 20s}
      - {fault: kill, id: crash, target: {role: leader, count: 1}, hold: 6s}
      - {until: all-healthy, timeout: 20s}
      - {fault: upgrade, id: rest, target: {share: 100%}, between: {until: all-healthy, timeout: 20s}}
    objectives:
      - {consistent: register}
      - {consistent: numbers}
      - {converge: one-leader, within: 5s, after: crash}

  - id: early-rollback
    title: While one member still runs the old version, the others can go back to it
    description: Check whether the new version changes its files before the cluster version is raised.
    steps:
      - {fault: upgrade, id: upgrade, target: {count: 2}, between: {until: all-healthy, timeout: 20s}}
      - {wait: 6s}
      - {fault: upgrade, id: back, target: {share: 100%}, with: {to: old}, between: {until: all-healthy, timeout: 20s}}
    objectives:
      - {consistent: register}
      - {consistent: numbers}

  - id: late-rollback
    title: After the whole upgrade, the members can go back to the old version
    description: etcd allows this only within one minor version. Take a snapshot before you upgrade.
    steps:
      - {fault: upgrade, id: upgrade, target: {share: 100%}, between: {until: all-healthy, timeout: 20s}}
      - {wait: 10s}
      - {fault: upgrade, id: back, target: {share: 100%}, with: {to: old}, between: {until: all-healthy, timeout: 20s}}
    objectives:
      - {consistent: register}
      - {consistent: numbers}
