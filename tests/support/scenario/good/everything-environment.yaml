# Every key that an environment document may have.
version: 1
name: everything
kind: process
class: three-members
vars: {program: meshd}
members:
  - one
  - {name: two, command: ["${var.program}", --slow], env: {EXTRA: "1"}, ports: [client, peer, admin], files: {own.conf: "x"}}
  - name: three
ports: [client, peer]
command: ["${var.program}", --name, "${member.name}", --index, "${member.index}", --dir, "${member.dir}", --all, "${joined.all}"]
env: {MESH_LOG: info, MESH_HOST: "${member.host}"}
files: {conf/mesh.conf: "name ${member.name}\nseed ${joined.seed}\n"}
joined:
  seed: {item: "${member.host}:${member.port.admin}", of: [two]}
  all: {item: "${member.name}=http://${member.host}:${member.port.peer}", separator: ";"}
ready:
  tcp: {address: "${member.host}:${member.port.client}"}
  within: 5s
roles:
  leader:
    http: {url: "http://${member.host}:${member.port.client}/role", path: role, equals: leader}
  primary:
    tcp: {address: "${member.host}:${member.port.client}", send: "ROLE\r\nPING\r\n", expect: "primary ${member.name}", until: +PONG}
  writer:
    tcp: {address: "${member.host}:${member.port.client}", send: '\x00\x04ask', expect: '\xffyes', until: '\x00', binary: true}
  voter:
    command: [meshctl, is-voter, "${member.name}"]
metrics:
  url: http://${member.host}:${member.port.client}/metrics
  every: 100ms
  timeout: 50ms
  names: [mesh_is_leader, mesh_changes_total, mesh_requests_total]
logs: [data/extra.log, trace.log]
stop_within: 3s
named_levers:
  drained:
    do: [meshctl, drain, "${member.name}"]
    undo: [meshctl, undrain, "${member.name}"]
    check: {command: [meshctl, is-drained, "${member.name}"]}
    within: 10s
    simulated: unavailable
  rebalance:
    do: [meshctl, rebalance]
    check: {http: {url: "http://${member.host}:${member.port.client}/balance", path: even, equals: "true"}}
user: mesh
dependencies:
  - {name: bus, command: [busd], user: "${var.program}"}
  - name: store
    command: ["${var.program}", --store, "${member.dir}/store.conf", --bus, "${dependency.bus.host}"]
    env: {STORE_LOG: info}
    files: {store.conf: "listen ${member.host}:${member.port.client}\n"}
    ports: [client]
    metrics: http://${member.host}:${member.port.client}/metrics
    ready: {tcp: {address: "${member.host}:${member.port.client}"}, within: 5s}
clock: wall
certificates:
  port: client
  names: ["${member.name}.mesh.internal", 10.0.0.1]
  lifetime: 2h
  key: rsa
  files: {cert: tls/tls.crt, key: tls/tls.key, authority: tls/ca.crt}
  reload: hup
