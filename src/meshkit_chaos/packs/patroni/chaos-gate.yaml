# The release gate policy: a commit may be released if every scenario has passed on it. See `meshkit-chaos gate check`.
version: 1
match: commit
requirements:
  - id: all
    scenarios: ["*"]
# Before version 3.0.3, Patroni fails these objectives, as README.md explains.
# An entry lapses once its objective has passed, so delete it when you have fixed its cause.
known_failures:
  - {scenario: primary-frozen, objective: stay-nothing-undone, reason: the old primary takes the lock back}
  - {scenario: postgres-frozen, objective: stay-nothing-undone, reason: the old primary takes the lock back}
  - {scenario: rows-after-freeze, objective: consistent-rows, reason: the old primary takes the lock back}
# To also block releases when the scheduled nightly run is missing, enable this line:
# nightly: {subject: {trigger: nightly}}
