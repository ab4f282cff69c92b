# Five local Python stand-ins for MeshKit nodes, and their lease store. Does not require .NET.
#   meshkit-chaos run
#   meshkit-chaos run --var faults=stale-last-seen     # enable a simulated bug: see the list in meshkit_stand_in.py
#   meshkit-chaos run --var lease=8 --var renew_at=3   # MeshKit's defaults: replacing a crashed leader takes up to 9 s
version: 1
extends: meshkit-base.yaml
name: meshkit-stand-in
kind: process
class: stand-in-loopback
clock: wall # gives each node its own clock, if libfaketime is installed

vars:
  python: python3
  faults: ""
  names: otel                         # metric naming style: see the Metrics class in meshkit_stand_in.py
  lease: "3.5"                        # lease duration, in seconds; with 4, a failover can be too close to 5 s to decide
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
  MESH_CERT: ${certificate.cert}
  MESH_KEY: ${certificate.key}
  MESH_AUTHORITY: ${certificate.authority}
  MESH_LEASES: ${dependency.leases.host}:${dependency.leases.port.main}
  MESH_LEASE: ${var.lease}
  MESH_RENEW_AT: ${var.renew_at}
  MESH_FAULTS: ${var.faults}
  MESH_NAMES: ${var.names}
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
