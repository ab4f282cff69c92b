"""A probe that only connects cannot see a frozen member, so it cannot produce a pass."""

from pathlib import Path

import pytest

from meshkit_chaos.scenario.loading import load_scenarios
from tests.support.run.virtual_runs import INDICATORS, parse_test_environment, run_virtual, scenario_file_text, scenario_text

TCP = 'tcp: {address: "${member.host}:${member.port.client}"}'
PROBES = f"""{INDICATORS}\
  all: {{probe: {{{TCP}, need: all}}}}
  most: {{probe: {{{TCP}, need: majority}}}}
  counted: {{promql: 'sum(probe_success{{probe="all"}})', good: "== 3"}}
  answers: {{probe: {{http: {{url: "http://${{member.host}}:${{member.port.client}}/metrics"}}, need: all}}}}
"""


def probe_scenario_yaml(fault: str, objective: str, *, count: int = 1) -> str:
    steps = f"[{{fault: {fault}, target: {{count: {count}}}, hold: 3s}}]"
    return scenario_file_text(
        scenario_text(steps=steps, objectives=f"[{objective}]", more="blast_radius: {members: 2}"), indicators=PROBES
    )


@pytest.mark.parametrize(
    ("fault", "count", "objective", "verdict"),
    [
        ("pause", 1, "{stay: all, during: hold}", "inconclusive"),
        ("pause", 1, "{stay: counted, during: hold}", "inconclusive"),
        ("pause", 2, "{stay: most, during: hold}", "inconclusive"),
        ("pause", 1, "{converge: all, within: 2s, disturbance: optional}", "inconclusive"),
        ("pause", 1, "{recover: all, within: 2s, disturbance: optional}", "inconclusive"),
        ("pause", 1, "{converge: all, within: 2s}", "inconclusive"),
        ("pause", 1, "{stay: most, during: hold}", "pass"),
        ("pause", 1, "{stay: all, during: baseline}, {stay: most, during: hold}", "pass"),
        ("pause", 1, "{stay: answers, during: hold}", "fail"),
        ("kill", 1, "{stay: all, during: hold}", "fail"),
    ],
)
def test_no_pass_rests_on_a_frozen_member(tmp_path: Path, fault: str, count: int, objective: str, verdict: str) -> None:
    """The objective is inconclusive, with a hint, exactly if the frozen member's connections decide it."""
    ran = run_virtual(tmp_path, probe_scenario_yaml(fault, objective, count=count))
    assert ran.verdict.verdict == verdict
    assert any("`expect`" in finding.hint for finding in ran.verdict.findings) == (verdict == "inconclusive")


@pytest.mark.parametrize(
    ("fault", "indicator", "warns"),
    [
        ("pause", "all", True),
        ("pause", "counted", True),
        ("cpu-pressure", "most", True),
        ("pause", "answers", False),
        ("kill", "all", False),
    ],
)
def test_lint_warns_before_the_run(fault: str, indicator: str, warns: bool) -> None:
    """MC142 is a warning, for faults that leave the listening socket open."""
    data = probe_scenario_yaml(fault, f"{{stay: {indicator}, during: hold}}").encode()
    problems = load_scenarios(data, path="s.yaml", environment=parse_test_environment()).problems
    assert [problem.severity for problem in problems if problem.rule == "MC142"] == ["warning"] * warns
