"""A scenario that starts an etcd member during another fault, for each kind of environment."""

import pytest

from tests.support.paths import ROOT

SCENARIOS = """
version: 1
indicators:
  healthy: {probe: {http: {url: "http://${member.host}:${member.port.client}/health"}, every: 500ms, timeout: 2s, need: all}}
scenarios:
  - id: trial
    title: All members recover
    blast_radius: {members: 3}
    steady_state: {for: 2s, within: 30s, indicators: [healthy]}
    steps: [{id: outer, %s}, {wait: 3s}, %s, {revert: outer}]
    objectives: [{recover: healthy, within: 20s, settle: 1s, after: outer}]
"""
CUT, KILL = "fault: partition, target: {names: [etcd-3]}", "{fault: kill, target: {names: [etcd-3]}, hold: 1s}"
STEPS = [
    pytest.param((CUT, f"{KILL}, {{fault: restart, target: {{names: [etcd-3]}}}}"), id="partition"),
    pytest.param(("fault: pause, target: {names: [etcd-1, etcd-2]}", KILL), id="no quorum", marks=pytest.mark.nightly),
]


def assert_passes(sandbox, environment, steps):
    (sandbox.folder / "chaos-scenarios.yaml").write_text(SCENARIOS % steps)
    run = sandbox.run("trial", f"--env={ROOT / environment}")
    assert run.ended(within=240) == 0, run.said() + run.printed()
