version: 1
name: mesh
kind: process
vars: {out: out}
members: {count: 3, name: "node-${index}"}
ports: [control]
command: ["${binary.meshkit}", --port, "${member.port.control}"]
joined:
  nodes: {item: "${member.host}:${member.port.control}"}
binaries:
  meshkit:
    path: ${var.out}/meshkit
    build: [dotnet, publish, -c, Release, -r, linux-x64, "-p:PublishAot=true", -o, out]
    folder: src
    timeout: 20m
    pass_on: [NUGET_TOKEN]
    forbid_output: [warning IL, AOT analysis warning]
    runtime: linux-x64
    native: required
    digest: sha256:9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08
    sbom: out/meshkit.cdx.json
  load: {path: load/mesh-load, native: any}
clients:
  - name: load
    command: ["${binary.load}", --endpoints, "${joined.nodes}"]
    env: {LOG: "${member.dir}/load.log"}
    ports: [metrics]
    metrics: http://${member.host}:${member.port.metrics}/metrics
    ready: {tcp: {address: "${member.host}:${member.port.metrics}"}, within: 5s}
