# The release gate policy for MeshKit, used by `meshkit-chaos gate check`.
# Every objective of every nightly scenario blocks a release, except for the known failures below.
version: 1
match: commit
fresh: 36h
environment_class: meshkit-* # accept only runs on real nodes, because the stand-in does not test your build
files: ["*chaos-scenarios.yaml", "*chaos-scenarios-network.yaml"] # the `scenarios` of chaos-project.yaml
nightly: {cron: "17 2 * * *", grace: 6h, subject: {trigger: nightly}}
requirements:
  - {id: all, scenarios: ["*"]}

# Unchanged MeshKit fails these objectives; README.md has the measurements.
# An entry without bounds lapses once its objective has passed, so delete it when its cause is fixed.
known_failures:
  - {scenario: clock-behind, objective: always-one-at-most, reason: "the leader times its lease by the wall clock"}
  - {scenario: clock-behind, objective: consistent-lease, reason: "the leader times its lease by the wall clock"}
  - {scenario: clock-behind, objective: stay-one-leader, reason: "the leader times its lease by the wall clock"}
  - {scenario: leader-cut-off, objective: always-one-at-most, reason: "the leader does not step down while it waits for the store"}
  - {scenario: leader-cut-off, objective: consistent-lease, reason: "the leader does not step down while it waits for the store"}
  - scenario: leader-frozen
    objective: consistent-lease
    reason: a resumed leader may answer before it checks its lease
    intermittent: {anomalies: 4} # one stale answer counts both as a second holder and as an old token
  - {scenario: leader-unheard, objective: converge-leader-is-heard, reason: "a renewal does not check that the leader has peers"}
