# Five local Python stand-ins for MeshKit nodes, and their lease store. Does not require .NET.
#   meshkit-chaos run
#   meshkit-chaos run --var regression=late-step-down   # enable a deliberate bug: see the list in meshkit_stand_in.py
#   meshkit-chaos run --var lease=3.5                   # a shorter lease, with which a failover takes less than 5 s
version: 1
extends: meshkit-base.yaml
name: meshkit-stand-in
metrics: {page_age: 0s} # unlike MeshKit, the stand-in has no cache
kind: process
class: stand-in-loopback
clock: wall # gives each node its own clock, if libfaketime is installed

vars:
  python: python3
  regression: ""                      # one deliberate bug
  faults: ""                          # several, separated by commas
  lease: "8"                          # lease duration, in seconds
  renew_at: "3"                       # renew the lease when this many seconds are left

members: {count: 5, name: "node-${index}"}
ports: [gossip, control, metrics]
certificates: {port: gossip} # each run issues certificates for mutual TLS
command: ["${var.python}", "${environment.dir}/meshkit_stand_in.py"]
env:
  MESH_NODE: ${member.name}
  MESH_HOST: ${member.host}
  MESH_GOSSIP_PORT: ${member.port.gossip}
  MESH_CONTROL_PORT: ${member.port.control}
  MESH_METRICS_PORT: ${member.port.metrics}
  MESH_SEEDS: ${joined.seeds}
  MESH_CERT: ${certificate.pfx}
  MESH_AUTHORITY: ${certificate.authority}
  MESH_LEASES: ${dependency.leases.host}:${dependency.leases.port.main}
  MESH_LEASE: ${var.lease}
  MESH_RENEW_AT: ${var.renew_at}
  MESH_FAULTS: ${var.faults}
  MESH_REGRESSION: ${var.regression}
joined:
  seeds: {item: "${member.host}:${member.port.gossip}"}

dependencies:
  - name: leases
    ports: [main]
    command:
      - ${var.python}
      - ${environment.dir}/lease_store.py
      - ${member.host}
      - ${member.port.main}
      - ${member.dir}/leases.json
    ready:
      http: {url: "http://${member.host}:${member.port.main}/"}
      within: 5s
