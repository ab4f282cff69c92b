"""Tests simulated behaviours for systems in which each shard has its own leader."""

from pathlib import Path

import pytest

from meshkit_chaos.run.scenario_tests.runner import run_scenario_test
from meshkit_chaos.scenario.loading import load_environment, load_scenarios
from meshkit_chaos.scenario.testing.loading import load_tests

MESH = """version: 1
name: shards
kind: process
members: {count: 6, name: "node-${index}"}
command: [node]
ports: [client]
roles:
  master: {tcp: {address: "${member.host}:${member.port.client}", send: "ROLE\\n", expect: master}}
  replica: {tcp: {address: "${member.host}:${member.port.client}", send: "ROLE\\n", expect: slave}}
"""
PROBE = 'probe: {tcp: {address: "${member.host}:${member.port.client}", send: "%s\\n", expect: "+OK"}, every: 200ms}'
SCENARIOS = f"""version: 1
indicators:
  masters: {{{PROBE % "ROLE"}, promql: 'sum(probe_success{{probe="masters"}})', good: "== 3"}}
  low: {{{PROBE % "SET a"}}}
  high: {{{PROBE % "SET b"}}}
  writable: {{promql: 'sum(probe_success{{probe=~"low|high"}})', good: "== 2"}}
defaults: {{steady_state: {{for: 2s, indicators: [masters, writable]}}}}
scenarios:
  - id: master-paused
    title: A shard is led again
    steps: [{{fault: pause, target: {{role: master, count: 1}}, hold: 5s}}]
    objectives: [{{converge: writable, within: 4s}}, {{recover: masters, within: 3s, disturbance: optional}}]
  - id: replica-paused
    title: Nobody misses a replica
    steps: [{{fault: pause, target: {{role: replica, count: 1}}, hold: 5s}}]
    objectives: [{{stay: writable, during: hold}}]
"""
TESTS = """version: 1
scenarios: here
roles: {master: [node-1, node-2, node-3], replica: [node-4, node-5, node-6]}
probes: {masters: leader}
series:
  probe_success{probe="masters"}: {good: 3, bad: 2}
  probe_success{probe="low"}: {good: 1, bad: 0}
  probe_success{probe="high"}: {good: 1, bad: 1}
tests:
"""
WORLDS = {
    "a shard is led again in time": ("master-paused", "{leader back after: 2s}", "pass"),
    "a shard is led again too late": (
        "master-paused",
        "{leader back after: 7s}",
        "{verdict: fail, objective: converge-writable}",
    ),
    "never again": ("master-paused", "{leader back after: never}", "fail"),
    "the one that thaws goes on as a fourth": (
        "master-paused",
        "{leader back after: 2s, two leaders: {after: revert, for: 5s}}",
        "{verdict: fail, objective: recover-masters, objectives: {converge-writable: pass}}",
    ),
    "a shard whose leader has a lease": ("master-paused", "{lease: {for: 3s, renewed: 2s}}", "pass"),
    "a shard whose leader has too long a lease": ("master-paused", "{lease: {for: 9s, renewed: 2s}}", "fail"),
    "a replica is nobody's leader": ("replica-paused", "{}", "pass"),
    "a replica that costs a leader all the same": ("replica-paused", "{leader back after: 3s}", "fail"),
    "a world's own series": (
        "replica-paused",
        """{series: {'probe_success{probe="low"}': {good: 1, steps: {1s: 0, 3s: 1}}}}""",
        "fail",
    ),
}


@pytest.mark.sample(3)
@pytest.mark.parametrize("name", WORLDS)
def test_each_shard_has_a_leader_of_its_own(tmp_path: Path, name: str) -> None:
    """With three masters among six members, the simulated behaviour determines the result whichever member is targeted."""
    scenario, world, expected = WORLDS[name]
    mesh = load_environment(MESH.encode(), path="mesh.yaml").value
    assert mesh is not None
    about = load_scenarios(SCENARIOS.encode(), path="x.yaml", environment=mesh)
    assert about.value is not None, about.problems
    text = f"{TESTS}  - {{scenario: {scenario}, world: {world}, expect: {expected}}}\n"
    tests = load_tests(text.encode(), path="t.yaml", scenarios=about.value, environment=mesh)
    assert tests.value is not None, tests.problems
    chosen = next(one for one in about.value.scenarios if one.id == scenario)
    result = run_scenario_test(tests.value.tests[0], chosen, mesh, folder=tmp_path / "run", base=tmp_path)
    assert result.differences == ()


def test_lint_suggests_series_for_a_probe_with_several_leaders() -> None:
    """A simulated system has one leader by default. If an indicator expects three, lint suggests the ``series`` to write."""
    mesh = load_environment(MESH.encode(), path="mesh.yaml").value
    about = load_scenarios(SCENARIOS.encode(), path="x.yaml", environment=mesh).value

    def told(world: str) -> list[str]:
        text = f"version: 1\nscenarios: here\ntests:\n  - {{scenario: master-paused, world: {{{world}}}, expect: pass}}\n"
        return [problem.hint for problem in load_tests(text.encode(), path="t", scenarios=about, environment=mesh).problems]

    hint = """series: {'probe_success{probe="masters"}': {good: 3, bad: 0}}"""
    assert told("") == told("probes: {masters: leader}") == [hint]
    assert told(hint) == []
