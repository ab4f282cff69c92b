version: 1
project: MeshKit
channels:
  - id: mail
    email: {sender: chaos, to: [b@example.com], server: smtp.example.com, user: a}
  - id: alerts
    alertmanager: {url: "https://alerts.example.com", password: {env: P}, tls: {certificate: us.pem}}
  - id: more-alerts
    alertmanager: {url: "https://alerts.example.com", user: a, password: {env: P}, bearer: {env: B}}
routes:
  - {id: all, to: [mail, alerts, more-alerts]}
