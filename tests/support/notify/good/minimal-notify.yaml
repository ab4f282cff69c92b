version: 1
project: MeshKit
channels:
  - id: mesh-chat
    slack_webhook: {url: {env: SLACK_WEBHOOK}}
routes:
  - {id: all, to: [mesh-chat]}
