version: 1
project: MeshKit
channels:
  - {id: mesh-chat, slack_webhook: {url: {env: MESH_CHAT}}}
routes:
  - {id: all, to: [mesh-chat], occasions: [first-failure, nightly-missing, gate-blocked]}
