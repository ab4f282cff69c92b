version: 1
project: MeshKit
channels:
  - id: mesh-chat
    slack_webhook: {url: {env: SLACK_WEBHOOK}}
  - id: mesh-chat
    teams: {url: {env: TEAMS}}
routes:
  - {id: all, to: [mesh-chat]}
  - {id: all, to: [mesh-chat]}
