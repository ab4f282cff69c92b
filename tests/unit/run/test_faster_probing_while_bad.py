"""With ``fixed_rate: false``, a probe runs more often while its indicator is bad, which decides recoveries near the limit."""

from itertools import pairwise
from pathlib import Path

import pytest

from meshkit_chaos.verdict.model import Measurement
from tests.support.run.virtual_runs import (
    ENVIRONMENT,
    INDICATORS,
    SCENARIO,
    SECOND,
    FinishedRun,
    run_virtual,
    scenario_file_text,
    scenario_text,
)

PROBED = """
  writes:
    probe:
      http: {method: POST, url: "http://${member.host}:${member.port.client}/v3/kv/put", body: "{}"}
      every: 500ms
      timeout: 500ms
      need: any
      fixed_rate: false
"""
RANGE_INDICATOR = """
  mostly: {promql: 'avg_over_time(probe_success{probe="writes", member="node-1"}[2s])', good: ">= 0"}
"""


def run(folder: Path, *, election: str = "2300ms", within: str = "5s", more: str = "") -> FinishedRun:
    """Run a scenario that kills the leader, so that writes fail until another is elected."""
    objectives = f"[{{converge: writes, within: {within}}}" + (", {stay: mostly, during: settle}]" if more else "]")
    head = SCENARIO.replace("{for: 1s, indicators: [one-leader]}", "{for: 2s, indicators: [writes]}")
    text = scenario_file_text(scenario_text(head=head, objectives=objectives), indicators=INDICATORS.rstrip() + PROBED + more)
    return run_virtual(folder, text, environment=ENVIRONMENT.replace("election: 1500ms", f"election: {election}"))


def gaps(ran: FinishedRun, state: str) -> set[int]:
    """Return the gaps in ms after the probe rounds that had the given state."""
    rounds = ran.record.samples.rounds_of("writes")
    series = [dict(zip(one.times, one.values, strict=True)) for one in ran.record.samples.named("probe_success")]
    bad = {one.tick for one in rounds if not any(values.get(one.tick) == 1 for values in series)}
    pairs = [(one.tick, other.tick) for one, other in pairwise(rounds)]
    return {(later - tick) // 10**6 for tick, later in pairs if (tick in bad) == (state == "bad")}


def convergence_measurement(ran: FinishedRun) -> Measurement:
    found = next(one.measured for one in ran.verdict.findings if one.id == "converge-writes")
    assert found is not None
    return found


def test_probe_runs_more_often_while_bad(tmp_path: Path) -> None:
    """The probe runs eight times as often as configured while the indicator is bad, so the recovery time is more precise."""
    ran = run(tmp_path / "run")
    assert ran.verdict.verdict == "pass", ran.verdict.findings
    assert min(gaps(ran, "bad")) == 62, "half of the 16 checks that may be outstanding, each up to 500 ms"
    assert max(gaps(ran, "good") | gaps(ran, "bad")) <= 500
    found = convergence_measurement(ran)
    assert found.hi is not None
    assert found.hi - found.lo < SECOND // 5


@pytest.mark.parametrize(("within", "verdict"), [("2200ms", "fail"), ("2500ms", "pass")])
def test_recovery_near_its_limit_gets_a_verdict(tmp_path: Path, within: str, verdict: str) -> None:
    """At the configured 500 ms interval, both measurements would straddle the limit."""
    assert run(tmp_path / "run", within=within).verdict.verdict == verdict


def test_probe_used_in_a_range_query_keeps_its_schedule(tmp_path: Path) -> None:
    """Extra samples would bias an average over time towards the bad period."""
    assert gaps(run(tmp_path / "run", more=RANGE_INDICATOR), "bad") == {500}
