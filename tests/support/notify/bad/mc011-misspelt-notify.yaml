version: 1
project: MeshKit
channels:
  - id: mesh-chat
    slack_webhok: {url: {env: SLACK_WEBHOOK}}
routes:
  - {id: all, to: [mesh-chat], ocasions: [summary]}
ruels: {storm_at: 3}
