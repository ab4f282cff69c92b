version: 1
channels:
  - id: mesh-chat
    slack_webhook: {url: {env: SLACK_WEBHOOK}}
    teams: {url: {env: A, file: b}}
routes:
  - {id: all}
