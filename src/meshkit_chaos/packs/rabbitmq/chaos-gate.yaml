# The release gate policy: a commit may be released if every scenario has passed on it. See `meshkit-chaos gate check`.
version: 1
match: commit
requirements:
  - id: all
    scenarios: ["*"]
# With its default settings, RabbitMQ fails these objectives, as README.md explains.
# An entry lapses once its objective has passed, so delete it when you have fixed its cause.
known_failures:
  - {scenario: leader-frozen, objective: recover-one-leader, reason: the nodes disagree on the leader without autoheal}
  - {scenario: leader-frozen, objective: always-one-at-most, reason: the nodes disagree on the leader without autoheal}
# To also block releases when the scheduled nightly run is missing, enable this line:
# nightly: {subject: {trigger: nightly}}
