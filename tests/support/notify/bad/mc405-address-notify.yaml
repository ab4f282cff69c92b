version: 1
project: MeshKit
channels:
  - id: alerts
    alertmanager: {url: "https://chaos:not-shown@alerts.example.com"}
routes:
  - {id: all, to: [alerts]}
