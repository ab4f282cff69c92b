version: 1
project: MeshKit
channels:
  - id: mesh-chat
    slack: {channel: C0123456789, token: {env: SLACK_TOKEN}, api: "https://slack.example.com/api/", timeout: 5s}
  - id: old-chat
    slack_webhook: {url: {file: secrets/slack}}
  - id: office
    teams: {url: {env: TEAMS_WEBHOOK}, tls: {ca: office.pem}}
  - id: mail
    email:
      sender: chaos@example.com
      to: [mesh-team@example.com, release@example.com]
      server: smtp.example.com
      security: tls
      user: chaos
      password: {file: /run/secrets/smtp}
  - id: relay
    email: {sender: chaos@example.com, to: [me@example.com], server: localhost, security: none, port: 2525}
  - id: own
    webhook: {url: {env: CHAOS_WEBHOOK}, secret: {env: CHAOS_WEBHOOK_SECRET}}
  - id: issues
    github: {repository: mesh/meshkit, token: {env: GITHUB_TOKEN}, labels: [chaos, nightly], lag: 30s}
  - id: tickets
    jira:
      site: https://example.atlassian.net
      project: MESH
      issue_type: Bug
      user: chaos@example.com
      token: {env: JIRA_TOKEN}
      labels: [chaos]
      lag: 2m
  - id: alerts
    alertmanager: {url: "http://[::1]:9093/", user: chaos, password: {env: ALERTS_PASSWORD}, lasting: 2d}
owners:
  mesh-team: {slack: S0123456789, github: ann, jira: 5b10ac8d82e05b22cc7d4ef5, email: ann@example.com, teams: ann@example.com}
  release-team: {email: release@example.com}
routes:
  - id: nightly
    to: [mesh-chat, office, mail]
    occasions: [summary, recovered, nightly-missing, environment-dirty]
    subject: {branch: main}
  - id: release-blockers
    to: [mesh-chat, issues, tickets, alerts]
    occasions: [first-failure, still-failing, changed, recovered]
    severity: high
    scenarios: ["leader-*"]
    owners: [mesh-team, "release-*"]
    modules: [leadership, shards]
    tags: [release]
    environment_class: etcd-lab-*
  - id: rest
    to: [old-chat, relay, own]
rules:
  storm_at: 4
  digest_every: 3d
  close_after: 2
  reopen_within: 10d
  flapping_after: 3
  unproven_after: 2
  expiring_within: 1d
links:
  invocation: https://chaos.example.com/{invocation}.html
  compare: https://github.com/mesh/meshkit/compare/{first}...{last}
  dashboard: https://chaos.example.com/
nightly: {trigger: nightly}
