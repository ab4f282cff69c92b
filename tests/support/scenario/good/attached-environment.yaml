# Every key that only an attached mesh has, and secrets.
version: 1
name: staging-mesh
kind: attached
class: staging
vars: {kubeconfig: /home/operator/.kube/config}
secrets:
  TOKEN: {env: MESH_TOKEN}
  KEY: {file: /run/secrets/mesh-key}
members:
  - node-1
  - {name: node-2, host: 10.0.0.2, env: {EXTRA: "1"}, ports: {client: 2380, admin: 9000}}
host: ${member.name}.mesh.internal
ports: {client: 2379}
env: {KUBECONFIG: "${var.kubeconfig}", MESH_KEY: "${secret.KEY}"}
levers:
  kill: {do: [meshctl, kill, "${member.name}", --token, "${secret.TOKEN}"], undo_with: start}
  start: {do: [meshctl, start, "${member.name}"]}
  pause: {do: [docker, pause, "${member.name}"], undo_with: resume}
  resume: {do: [docker, unpause, "${member.name}"]}
observe:
  up: {command: [docker, inspect, -f, "{{.State.Running}}", "${member.name}"], prints: "true"}
  paused: {command: [docker, inspect, -f, "{{.State.Paused}}", "${member.name}"], prints: "true"}
  identity: {command: [docker, inspect, -f, "{{.State.StartedAt}}", "${member.name}"]}
  binary: {command: [docker, inspect, -f, "{{.Image}}", "${member.name}"]}
  configuration: {command: [docker, inspect, -f, "{{json .Config}}", "${member.name}"]}
lever_timeout: 20s
ready:
  tcp: {address: "${member.host}:${member.port.client}"}
roles:
  leader:
    http:
      url: http://${member.host}:${member.port.client}/role
      headers: {Authorization: "Bearer ${secret.TOKEN}"}
      path: role
      equals: leader
metrics: {url: "http://${member.host}:${member.port.client}/metrics"}
