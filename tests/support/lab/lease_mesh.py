"""YAML files for a mesh of real processes with a leader lease, using MeshKit's timing at four times the speed.

In MeshKit, a lease lasts 8 s, is renewed when 3 s are left, and is checked by every node every 750 ms. A crashed leader is
therefore missing for 3 to 8 s, plus up to 750 ms. The objective's limit lies within that range.
"""

import sys
from pathlib import Path
from typing import Final

_SPEEDUP: Final = 4
_NODE: Final = Path(__file__).with_name("lease_node.py")
_TIMES: Final = [f"{seconds / _SPEEDUP:g}" for seconds in (8, 3, 0.75)]
WINDOW: Final = f"{10_000 // _SPEEDUP}ms"

_ENVIRONMENT: Final = f"""\
version: 1
name: lease-mesh
kind: process
clock: wall
members: {{count: 3, name: "node-${{index}}"}}
ports: [http]
command:
  [{sys.executable}, {_NODE}, "${{member.name}}", "${{member.port.http}}", "${{member.dir}}/..", "3", "{'", "'.join(_TIMES)}"]
ready: {{http: {{url: "http://${{member.host}}:${{member.port.http}}/leader"}}, within: 20s}}
roles:
  leader: {{http: {{url: "http://${{member.host}}:${{member.port.http}}/leader", path: leads, equals: true}}}}
metrics: {{url: "http://${{member.host}}:${{member.port.http}}/metrics", every: 100ms, timeout: 100ms, page_age: 0s}}
"""

_SCENARIOS: Final = """\
version: 1
environment: lease-mesh.yaml
indicators:
  one-leader: {promql: sum(lease_is_leader), good: "== 1"}
scenarios:
  - id: leader-killed
    title: A crashed leader is replaced in time
    steady_state: {for: 700ms, indicators: [one-leader]}
    rollback: {within: 10s, verify: [one-leader]}
    steps: [{fault: kill, id: crash, target: {role: leader}, hold: 2500ms}]
    objectives: [{converge: one-leader, within: 1400ms, settle: 300ms}]
"""


_WALL_CLOCK_SCENARIOS: Final = """\
  - id: leader-killed-in-time
    title: By the time of day, too, a crashed leader is replaced in time
    steps: [{fault: kill, id: crash, target: {role: leader}, hold: 2500ms}]
    objectives: [{converge: one-leader, within: 2500ms, settle: 300ms}]
  - id: leader-behind
    title: A leader whose clock is set back an hour does not lead beside another one
    steps: [{fault: clock-jump, with: {by: 1h, direction: back}, target: {role: leader}, hold: 4s}]
    objectives: [{stay: one-leader, during: hold}]
  - id: follower-ahead
    title: A lease that was taken while a clock was an hour ahead ends when it should
    blast_radius: {members: 2}
    steps:
      - {fault: clock-jump, with: {by: 1h}, target: {not_role: leader, count: 1}, hold: 3s}
      - {fault: kill, id: crash, target: {role: leader}, hold: 4s}
    objectives: [{converge: one-leader, within: 2500ms, settle: 300ms, after: crash}]
"""


def write_wall_clock_lease_mesh(folder: Path) -> None:
    """Write a variant of the mesh whose leases use the wall clock, with scenarios for clock faults."""
    text = _ENVIRONMENT.replace(f'"{_TIMES[-1]}"]', f'"{_TIMES[-1]}", wall]')
    assert text != _ENVIRONMENT
    text = text.replace("100ms", "200ms")  # detection speed does not matter here
    (folder / "lease-mesh.yaml").write_text(text, encoding="utf-8")
    head, _, _ = _SCENARIOS.partition("scenarios:\n")
    usual = "defaults:\n  steady_state: {for: 700ms, indicators: [one-leader]}\n  rollback: {within: 10s}\n"
    (folder / "chaos-scenarios.yaml").write_text(f"{head}{usual}scenarios:\n{_WALL_CLOCK_SCENARIOS}", encoding="utf-8")


def replace_etcd_with_lease_mesh(folder: Path) -> None:
    """Use the lease mesh in the lab's YAML files. etcd is written in Go and so is immune to clock faults."""
    (folder / "lab.yaml").write_text(_ENVIRONMENT, encoding="utf-8")
    scenarios = folder / "chaos-scenarios.yaml"
    text = scenarios.read_text(encoding="utf-8")
    scenarios.write_text(text.replace("sum(etcd_server_is_leader)", "sum(lease_is_leader)"), encoding="utf-8")


def write_lease_mesh(folder: Path) -> None:
    """Write the lease mesh's scenario file and environment file into ``folder``."""
    (folder / "lease-mesh.yaml").write_text(_ENVIRONMENT, encoding="utf-8")
    (folder / "chaos-scenarios.yaml").write_text(_SCENARIOS, encoding="utf-8")
