version: 1
match: commit
mode: blocking
environment_class: etcd-lab-*
fresh: 30h
runs: 3
requirements:
  - id: leadership
    scenarios: [leader-killed, "leader-*"]
    objectives: [converge-one-leader]
    at_least: 2
    regression: on
  - id: release
    tags: [release]
    modules: [shards]
    severity: high
    fresh: 12h
    runs: 1
    mode: shadow
    environment_class: kind-*
known_failures:
  - {scenario: leader-paused, objective: always-one-at-most, reason: two leaders for 7 s}
  - scenario: leader-paused
    objective: consistent-lease
    reason: a stale answer
    intermittent: {within: 1s, anomalies: 2, failing_nights: 3}
regression:
  false_alarms: 1%
  effect: 25%
  dead_band: 10%
  minimum_failures: 2
  alternative: {fails: 40%, slower: 80%}
  baseline:
    subject: {branch: main}
    releases_by: version
    releases: 4
    lag: 0s
    until: "2026-11-01T06:00:00+02:00"
    at_least: 6
  until_baseline: absolute-only
nightly: {cron: "0 2 * * 1-5", timezone: Europe/Berlin, grace: 4h, subject: {trigger: nightly}}
exercised_within: {leadership: 40d}
