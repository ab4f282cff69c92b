"""Tests that problems outside the system under test are identified as such."""

import pytest
from msgspec import structs

from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import GATEWAY
from tests.support.verdict.synthetic_run import CONVERGE, MS, T0, S, SyntheticRun, leader_killed, with_events


@pytest.mark.parametrize(
    ("back_after", "where", "noted", "verdict"),
    [(8, GATEWAY, 7, "inconclusive"), (8, GATEWAY, 13, "fail"), (8, "logs", 7, "fail"), (1, GATEWAY, 13, "pass")],
)
def test_only_what_an_outage_may_have_caused_is_excused(back_after: int, where: str, noted: int, verdict: str) -> None:
    """An API server outage excuses only a failure that it may have caused, not a limit that was missed before it."""
    record = SyntheticRun(series={"is_leader": leader_killed(back_after * S)}).record()
    assert judge(with_events(record, (noted * S, ev.ProblemNoted(where=where, message="it is away")))).verdict == verdict


@pytest.mark.parametrize(("answered", "verdict"), [(6.5, "fail"), (11, "inconclusive")])
def test_a_gateway_outage_ends_with_the_next_answer(answered: float, verdict: str) -> None:
    """The outage may have begun at 3 s, and the leader is missing until 15 s."""
    record = SyntheticRun(series={"is_leader": leader_killed(12 * S)}, settle_end=20 * S).record()
    outage = (6 * S, ev.ProblemNoted(where=GATEWAY, message="it is away"))
    assert judge(with_events(record, outage, (int(answered * S), ev.GatewaySlow(gateway="it", took=1)))).verdict == verdict


@pytest.mark.parametrize(("back_after", "verdict"), [(6, "inconclusive"), (8, "fail")])
def test_a_reported_delay_excuses_only_its_length(back_after: int, verdict: str) -> None:
    """A preStop hook of 2 s explains a miss of 1 s, but not one of 3 s."""
    record = SyntheticRun(series={"is_leader": leader_killed(back_after * S)}).record()
    hook = ev.ProblemNoted(where="pod m1", message="it has a hook", delays=(T0 + 3 * S, T0 + 5 * S))
    assert judge(with_events(record, (6 * S, hook))).verdict == verdict


@pytest.mark.parametrize(("restarted_ms", "verdict"), [(4000, "invalid"), (6900, "fail")])
def test_a_failure_stands_if_the_fault_ends_early_afterwards(restarted_ms: int, verdict: str) -> None:
    """The limit of 2 s is missed at 5 s."""
    objective = structs.replace(CONVERGE, within=Duration(2 * S))
    record = SyntheticRun(objectives=(objective,), series={"is_leader": leader_killed(6 * S)}).record()
    restarted = ev.EffectObserved(node="leader-dies", member="m1", bit=False, detail="it is running again")
    assert judge(with_events(record, (restarted_ms * MS, restarted))).verdict == verdict


def test_ineffective_pressure_is_not_reported_as_ended_early(golden) -> None:
    """Nothing restored the member, so a hint about a process manager would be misleading."""
    unfelt = ev.EffectObserved(node="leader-dies", member="m1", bit=False, detail="the member was never throttled, because")
    findings = judge(with_events(SyntheticRun(fault="cpu-pressure").record(), (6 * S, unfelt))).findings
    assert [one.sentence.partition(":")[0] for one in findings if one.verdict == "invalid"] == golden
