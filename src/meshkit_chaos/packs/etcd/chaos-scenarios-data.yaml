# Lost writes and stale reads in etcd. Based on https://etcd.io/docs/v3.5/learning/api_guarantees/
#   meshkit-chaos run --file chaos-scenarios-data.yaml
version: 1
environment: etcd.yaml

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
  - id: follower-frozen
    title: A follower that freezes again and again never returns an old value
    description: >-
      Check whether clients ask for serializable reads. A member answers those from its own data, which can be out of date.
    steps:
      - repeat: 30
        steps:
          - {fault: pause, id: freeze, target: {not_role: leader, count: 1}, hold: 1s}
          - {wait: 300ms}
    objectives:
      - {consistent: register}

  - id: leaders-killed
    title: While one leader after another crashes, no write is lost and no read is stale
    description: Check whether members sync their log before they acknowledge an entry.
    steps:
      - repeat: 3
        steps:
          - {fault: kill, id: crash, target: {role: leader, count: 1}, hold: 3s}
          - {until: all-healthy, timeout: 20s}
    objectives:
      - {consistent: register}
      - {consistent: numbers}

  - id: leaders-frozen
    title: While one leader after another freezes, none of them returns an old value when it resumes
    description: Check whether a leader confirms with a majority that it still leads before it answers a read.
    steps:
      - repeat: 3
        steps:
          - {fault: pause, id: freeze, target: {role: leader, count: 1}, hold: 3s}
          - {until: all-healthy, timeout: 20s}
    objectives:
      - {consistent: register}
