version: 1
project: MeshKit
channels:
  - id: mesh-chat
    slack_webhook: {url: {env: SLACK_WEBHOOK}}
owners:
  mesh-team: {slack: S0123456789}
routes:
  - {id: all, to: [mesh-chat], owners: [mesh-taem, "release-*"]}
