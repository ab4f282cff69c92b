version: 1
project: MeshKit
channels:
  - id: tickets
    jira: {site: "http://jira.example.com", project: MESH, issue_type: Bug, user: a@example.com, token: {env: JIRA_TOKEN}}
  - id: alerts
    alertmanager: {url: "http://127.0.0.1.example.com:9093"}
  - id: mail
    email: {sender: a@example.com, to: [b@example.com], server: smtp.example.com, security: none, user: a, password: {env: P}}
  - id: relay
    email: {sender: a@example.com, to: [b@example.com], server: smtp.example.com, security: none}
  - id: issues
    github: {repository: mesh/meshkit, token: {env: T}, api: "github.example.com/api/v3"}
routes:
  - {id: all, to: [tickets, alerts, mail, relay, issues]}
