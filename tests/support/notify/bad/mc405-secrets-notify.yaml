version: 1
project: MeshKit
channels:
  - id: mesh-chat
    slack: {channel: C0123456789, token: xoxb-not-shown, api: "https://chaos:not-shown@slack.example.com"}
  - id: office
    teams: https://office.example.com/not-shown
  - id: own
    webhook: {url: "https://own.example.com/not-shown", secret: {env: S}, timeuot: 5s}
  - id: alerts
    alertmanager: {url: "https://chaos:not-shown@alerts.example.com"}
routes:
  - {id: all, to: [mesh-chat, office, own, alerts]}
