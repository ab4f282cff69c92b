version: 1
project: MeshKit
channels:
  - id: mesh-chat
    slack_webhook: {url: {env: SLACK_WEBHOOK}}
  - id: issues
    github: {repository: mesh/meshkit, token: {env: T}}
routes:
  - {id: nightly, to: [mesh-chat], occasions: [summary, recovered, nightly-missing]}
  - {id: tickets, to: [issues]}
