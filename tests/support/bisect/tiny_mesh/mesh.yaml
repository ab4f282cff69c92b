version: 1
name: tiny
kind: process
class: tiny-3-loopback
binaries:
  mesh: {path: mesh, build: [cc, -o, mesh, mesh.c]}
members: {count: 3, name: "node-${index}"}
ports: [gossip, metrics]
command: ["${binary.mesh}", "${member.port.metrics}", "${member.port.gossip}", "${joined.peers}"]
joined:
  peers: {item: "${member.port.gossip}"}
ready:
  http: {url: "http://${member.host}:${member.port.metrics}/"}
roles:
  leader:
    http: {url: "http://${member.host}:${member.port.metrics}/", path: leads, equals: 1}
metrics:
  url: http://${member.host}:${member.port.metrics}/metrics
  page_age: 0s
  every: 200ms
  timeout: 200ms
  names: [mesh_leads]
