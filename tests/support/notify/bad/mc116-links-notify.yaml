version: 1
project: MeshKit
channels:
  - id: mesh-chat
    slack_webhook: {url: {env: SLACK_WEBHOOK}}
routes:
  - {id: all, to: [mesh-chat]}
links: {invocation: "https://c.example.com/{invocatoin}", compare: "c.example.com/{first}...{last}", dashboard: "https://c.example.com/{run}"}
