version: 1
project: MeshKit
channels:
  - id: mesh-chat
    slack_webhook: {url: {env: SLACK_WEBHOOK}}
  - id: office
    teams: {url: {env: TEAMS}}
routes:
  - {id: all, to: [mesh-chat]}
