# Real MeshKit nodes on the local machine, running a verified Native AOT build, and their lease store.
#   meshkit-chaos native build --env meshkit.yaml --out native-build --allow-commands
#   meshkit-chaos run --env meshkit.yaml --built native-build
version: 1
extends: meshkit-base.yaml
name: meshkit
kind: process
class: meshkit-loopback
clock: wall # gives each node its own clock, if libfaketime is installed

# Edit this part: the path of your host project, and the names of the environment variables that your host reads.
binaries:
  node:
    folder: .. # the repository root, relative to this file
    # Set PublishAot and TrimMode in the project file. On the command line, they would also apply to referenced projects.
    build: [dotnet, publish, src/MeshKit.Host, -c, Release, -r, linux-x64, --self-contained, "true", -o, chaos/out]
    path: out/MeshKit.Host
    runtime: linux-x64
    native: required
    forbid_output: [": warning IL", "AOT analysis warning"]
env:
  MESH_NODE: ${member.name}
  MESH_HOST: ${member.host}
  MESH_GOSSIP_PORT: ${member.port.gossip}
  MESH_CONTROL_PORT: ${member.port.control}
  MESH_METRICS_PORT: ${member.port.metrics}
  MESH_SEEDS: ${joined.seeds}
  MESH_CERT: ${certificate.pfx} # the certificate and its key as PKCS#12, without a password
  MESH_KEY: ${certificate.key} # only for a host that reads PEM, together with ${certificate.cert}
  MESH_AUTHORITY: ${certificate.authority} # rename it to SSL_CERT_FILE, unless your host loads the authority itself
  MESH_LEASES: ${dependency.leases.host}:${dependency.leases.port.main}
dependencies: # your shared lease store: MeshKit ships only an in-memory store, which nodes cannot share
  - name: leases
    ports: [main]
    # Protected mode would reject the nodes of meshkit-network.yaml, which connect from other network namespaces.
    command: [redis-server, --bind, "${member.host}", --port, "${member.port.main}", --appendonly, "yes", --protected-mode, "no"]
    ready:
      tcp: {address: "${member.host}:${member.port.main}", send: "PING\r\n", expect: "+PONG"}
      within: 10s

upgrade: {from: last-release} # the newest git tag, such as v1.4.2, that builds to another binary

members: {count: 5, name: "node-${index}"} # the only place that sets the number of nodes: three or more
ports: [gossip, control, metrics]
certificates: {port: gossip} # each run issues certificates for mutual TLS
command: ["${binary.node}"]
joined:
  seeds: {item: "${member.host}:${member.port.gossip}"}
