"""A scenario that only checks whether a port is open opens no gate."""

from pathlib import Path

import pytest

from meshkit_chaos.scenario.lint.queries import only_checks_open_ports
from meshkit_chaos.scenario.loading import load_scenarios

SCENARIOS = """version: 1
environment: mesh.yaml
indicators:
  open: {probe: {tcp: {address: "${member.host}:${member.port.client}"}, need: all}}
  answers: {probe: {http: {url: "http://${member.host}:${member.port.client}/health"}, need: all}}
  counted: {promql: 'sum(probe_success{probe="open"})', good: "== 3"}
  both: {promql: 'min(probe_success{probe=~"open|answers"})', good: "== 1"}
scenarios:
  - id: a
    title: A killed member comes back
    steady_state: {for: 2s, indicators: [%s]}
    steps: [{fault: kill, target: {count: 1}, hold: 3s}]
    objectives: [{recover: open, id: port, within: 10s}, %s]
"""


def test_the_gate_stays_closed_until_a_check_reads_an_answer(repo):
    """Neither before nor after a pass does the gate suggest another run, which could not help."""
    repo.start()
    repo.run()  # of an earlier build, so that there is a history
    Path("chaos-scenarios.yaml").write_text(SCENARIOS % ("open", ""))
    repo.commit()
    (before,) = repo.decide()["items"]
    repo.run()
    (after,) = (decision := repo.decide())["items"]
    assert (decision["open"], before["code"], after["code"], after["commands"]) == (False, "no-objective", "no-objective", [])
    assert "`expect`" in after["remedy"]
    Path("chaos-scenarios.yaml").write_text(SCENARIOS % ("open", "{recover: answers, within: 10s}"))
    repo.commit()
    repo.run()
    assert repo.decide()["open"]


@pytest.mark.parametrize(
    ("steady", "objective", "required", "expected"),
    [
        ("open", "{recover: counted, within: 10s}", (), True),
        ("open", "{recover: answers, within: 10s, informational: true}", (), True),
        ("open", "{recover: answers, within: 10s}", ("port",), True),
        ("open", "{recover: answers, within: 10s}", (), False),
        ("open, answers", "", (), False),
        ("open", "{recover: both, within: 10s}, {recover: answers, within: 10s, informational: true}", (), False),
    ],
)
def test_only_what_can_fail_the_scenario_counts(steady, objective, required, expected):
    """An answer must be read by a required objective, or by the verification after the rollback."""
    (scenario,) = load_scenarios((SCENARIOS % (steady, objective)).encode(), path="a.yaml").value.scenarios
    assert only_checks_open_ports(scenario, required) == expected
