"""Tests for the probe that reads a platform's health status. Real platforms are covered with the starter scenarios."""

from pathlib import Path

import pytest

from tests.support.run.in_process_cli import command

ENVIRONMENTS = {
    "simulated": "{version: 1, name: lab, kind: simulated, members: [a, b, c], ports: [client]}",
    "process": "{version: 1, name: lab, kind: process, members: [a, b, c], command: [sleep, '99']}",
}
SCENARIOS = """version: 1
environment: lab.yaml
indicators: {all-ready: {probe: {need: all, %s}}}
scenarios:
  - id: crash
    title: A crash
    steady_state: {for: 3s, within: 30s, indicators: [all-ready]}
    steps: [{fault: kill, target: {names: [a]}, hold: 10s}]
    objectives: [{recover: all-ready, within: 30s}]
"""


@pytest.mark.parametrize(
    ("kind", "keys", "problem"),
    [
        ("simulated", "ready: true", ""),
        ("process", "ready: true", "no health status"),
        ("simulated", "ready: true, every: 100ms", "MC119"),
        ("simulated", "ready: true, from: load", "MC014"),
        ("simulated", "ready: true, tcp: {address: 'a:1'}", "tcp and ready"),
        ("simulated", "ready: false", "true"),
    ],
)
def test_a_ready_probe_runs_or_is_rejected_with_the_reason(tmp_path, monkeypatch, kind, keys, problem):
    """Only a platform with its own checks has a status, and reading it sends no request."""
    monkeypatch.chdir(tmp_path)
    Path("lab.yaml").write_text(ENVIRONMENTS[kind])
    Path("chaos-scenarios.yaml").write_text(SCENARIOS % keys)
    done = command("plan" if problem else "run")
    assert (done.code != 0, problem in done.out + done.err) == (bool(problem), True), done
