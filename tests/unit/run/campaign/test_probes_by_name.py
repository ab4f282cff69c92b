"""Tests that a scenario test refers to a probe by name, even if another probe has the same check."""

from pathlib import Path

import pytest

from tests.support.run.in_process_cli import command, write_scenario_files

TCP = 'tcp: {address: "${member.host}:${member.port.client}"}'
HTTP = 'http: {url: "http://${member.host}:${member.port.client}/health"}'
SCENARIOS = """
version: 1
environment: lab.yaml
indicators:
  first: {probe: {CHECK}}
  second: {probe: {CHECK}}
scenarios:
  - id: killed
    title: Two probes have one check
    prerequisites: [{check: {CHECK}}]
    steady_state: {for: 2s, indicators: [first, second]}
    steps: [{fault: kill, target: {role: leader}, hold: 6s}]
    objectives: [{id: first, stay: first, during: hold}, {id: second, stay: second, during: hold}]
"""


@pytest.mark.parametrize("check", [TCP, HTTP])
@pytest.mark.parametrize(
    ("world", "first", "second"),
    [
        ("probes: {first: member, second: mesh}", "pass", "fail"),
        ("probes: {first: leader, second: member}", "fail", "pass"),
        ("probes: {first: member, second: member}, probes fail: {for: 3s, probes: [second]}", "pass", "fail"),
        ("probes: {first: member, second: member}, probes fail: {for: 3s, probes: [first]}", "fail", "pass"),
    ],
)
def test_each_probe_has_its_own_simulated_results(tmp_path: Path, check: str, world: str, first: str, second: str) -> None:
    """The simulated behaviour of one probe does not affect the other."""
    write_scenario_files(tmp_path, SCENARIOS.replace("CHECK", check))
    tests = tmp_path / "chaos-scenarios.test.yaml"
    expect = f"{{verdict: fail, objectives: {{first: {first}, second: {second}}}}}"
    test = f"{{scenario: killed, world: {{leader back after: 3s, {world}}}, expect: {expect}}}"
    tests.write_text(f"version: 1\nscenarios: chaos-scenarios.yaml\ntests: [{test}]\n")
    ended = command("test", tests)
    assert ended.code == 0, ended
