version: 1
project: MeshKit
channels:
  - id: mesh-chat
    slack_webhook: {url: {env: SLACK_WEBHOOK}}
routes:
  - {id: all, to: [mesh-chat], occasions: [first-failur], severity: hihg}
rules: {storm_at: 1, digest_every: 7, close_after: 0}
