"""Tests that problems outside the system under test are identified as such."""

from __future__ import annotations

import pytest
from synthetic_run import S, SyntheticRun, leader_killed, with_events

from meshkit_chaos.judge.run_evaluation import judge
from meshkit_chaos.run_journal import events as ev
from meshkit_chaos.run_journal.gateway_outage_finder import GATEWAY


@pytest.mark.parametrize(
    ("back_after", "where", "noted", "verdict"),
    [(8, GATEWAY, 7, "inconclusive"), (8, GATEWAY, 13, "fail"), (8, "logs", 7, "fail"), (1, GATEWAY, 13, "pass")],
)
def test_only_what_an_outage_may_have_caused_is_excused(back_after: int, where: str, noted: int, verdict: str) -> None:
    """An API server outage excuses only a failure that it may have caused, not a limit that was missed before it."""
    record = SyntheticRun(series={"is_leader": leader_killed(back_after * S)}).record()
    assert judge(with_events(record, (noted * S, ev.ProblemNoted(where=where, message="it is away")))).verdict == verdict


def test_ineffective_pressure_is_not_reported_as_ended_early(golden) -> None:
    """Nothing restored the member, so a hint about a process manager would be misleading."""
    unfelt = ev.EffectObserved(node="leader-dies", member="m1", bit=False, detail="the member was never throttled, because")
    findings = judge(with_events(SyntheticRun(fault="cpu-pressure").record(), (6 * S, unfelt))).findings
    assert [one.sentence.partition(":")[0] for one in findings if one.verdict == "invalid"] == golden
