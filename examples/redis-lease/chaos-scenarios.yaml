# Tests outages of the lease store that are shorter and longer than the 4-second lease.
version: 1
environment: redis-lease.yaml

defaults:
  owner: mesh-team
  severity: high
  steady_state: {for: 1s, indicators: [one-leader], within: 10s}
  spread: 1s # vary the injection time, so that runs hit different points between two lease renewals
  rollback: {within: 30s}

indicators:
  one-leader:
    promql: sum(lease_is_leader)
    good: "== 1"
    description: exactly one node leads
  no-second-leader:
    promql: sum(lease_is_leader)
    good: "<= 1"
    description: never do two nodes lead

scenarios:
  - id: store-away-for-less
    title: A store that hangs for half a lease is not missed
    steps:
      - {fault: pause, id: store-hangs, target: {dependency: store}, hold: 2s}
    objectives:
      - {stay: one-leader, during: hold}

  - id: store-away-for-more
    title: After a store that was away for longer than a lease, one node leads again within three seconds
    steps:
      - {fault: kill, id: store-dies, target: {dependency: store}, hold: 8s}
    objectives:
      - {recover: one-leader, within: 3s}
      - {stay: no-second-leader, during: hold}

  - id: store-restarted
    title: A store that is restarted remembers who leads
    steps:
      - {fault: restart, id: store-restarts, target: {dependency: store}}
      - {wait: 5s}
    objectives:
      - {stay: one-leader, during: hold}

  - id: led-without-store
    title: While the store is away, somebody leads
    steps:
      - {fault: kill, id: store-dies, target: {dependency: store}, hold: 8s}
    objectives:
      - {stay: one-leader, during: hold}

  - id: leader-killed
    title: A killed leader is replaced when its lease is over, at most six seconds later
    steps:
      - {fault: kill, id: leader-dies, target: {role: leader}, hold: 8s}
    objectives:
      - {converge: one-leader, within: 6s}
