# The release gate policy: a commit may be released if every scenario has passed on it. See `meshkit-chaos gate check`.
version: 1
match: commit
requirements:
  - id: all
    scenarios: ["*"]
# With its default settings, Redis fails these objectives, as README.md explains.
# An entry lapses once its objective has passed, so delete it when you have fixed its cause.
known_failures:
  - {scenario: primary-frozen, objective: recover-one-writer, reason: the old primary still takes writes}
  - {scenario: primary-frozen, objective: always-one-at-most, reason: the old primary still takes writes}
  - {scenario: primary-frozen, objective: consistent-pinned, reason: the old primary's writes are lost}
  - {scenario: primary-cut-off, objective: converge-one-writer, reason: the old primary still takes writes}
  - {scenario: primary-cut-off, objective: always-one-at-most, reason: the old primary still takes writes}
  - {scenario: primary-cut-off, objective: consistent-numbers, reason: the old primary's writes are lost}
# To also block releases when the scheduled nightly run is missing, enable this line:
# nightly: {subject: {trigger: nightly}}
