# The release gate policy: a commit may be released if every scenario has passed on it. See `meshkit-chaos gate check`.
version: 1
match: commit
requirements:
  - id: all
    scenarios: ["*"]
# With its default settings, Redis fails these objectives, as README.md explains.
# An entry lapses once its objective has passed, so delete it when you have fixed its cause.
known_failures:
  - {scenario: third-lost, objective: stay-others, reason: cluster-require-full-coverage is on}
# To also block releases when the scheduled nightly run is missing, enable this line:
# nightly: {subject: {trigger: nightly}}
