# Writes of a deposed leader to a fenced store. MeshKit has no API for data, so this file runs only on the stand-in,
# whose test store (lease_store.py) belongs to this pack and not to MeshKit.
#   meshkit-chaos run --file chaos-scenarios-fencing.yaml
version: 1
environment: stand-in.yaml

indicators:
  one-leader:
    probe:
      http:
        url: http://${member.host}:${member.port.control}/control/leaders?scope=global-control
        path: tokens.0.leaderId
        equals: ${member.name}
      every: 250ms
      timeout: 500ms
    promql: sum(probe_success{probe="one-leader"})
    good: "== 1"
    description: exactly one node says that it leads the control plane
  no-late-writes:
    probe:
      http: {url: "http://${dependency.leases.host}:${dependency.leases.port.main}/", path: lateWrites, equals: 0}
      every: 1s
      need: any
    good_when_down: true
    description: no leader has kept writing with an old fence token

scenarios:
  - id: deposed-leader-writes
    title: A leader that was replaced while it was frozen does not write when it resumes
    description: Check whether a leader tests its lease before every write.
    owner: control-plane
    severity: high
    modules: [leadership]
    steady_state: {for: 3s, within: 30s, indicators: [one-leader, no-late-writes]}
    steps:
      - {fault: pause, id: freeze, target: {role: leader}, hold: 7s}
      - {wait: 3s}
    objectives:
      - {converge: one-leader, within: 6s}
      - {always: no-late-writes}
