"""Tests that a failed objective reports the values seen, because no leader and two leaders are different defects."""

from functools import partial
from types import SimpleNamespace

import pytest
from msgspec import structs

from meshkit_chaos.slo import Band, Duration, Objective
from meshkit_chaos.slo.promql import EvaluationSettings, Evaluator, parse
from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.indicators import IndicatorPoint
from meshkit_chaos.verdict.indicators.culprits import describe_culprits
from meshkit_chaos.verdict.series import describe_bad_values
from tests.support.verdict.synthetic_run import CONVERGE, MS, S, SyntheticRun

STAY = Objective(id="stays", form="stay", indicator="one-leader", during="hold")


def make_leader_count_run(*turns: tuple[int, int]) -> SyntheticRun:
    """Return a run in which each ``(since, number)`` sets the number of leaders from ``since`` ns on. m1 is killed."""

    def value(member: str, at: int) -> float:
        number = next(number for since, number in reversed(turns) if at >= since)
        return float(int(member[1:]) > 3 - number)

    late = structs.replace(CONVERGE, within=Duration(500 * MS))
    return SyntheticRun(objectives=(late, STAY), series={"is_leader": value})


@pytest.mark.parametrize(
    ("staged", "said"),
    [
        (make_leader_count_run((0, 1), (3 * S, 0), (5 * S, 1)), "one-leader was 0 (expected == 1)"),
        (
            make_leader_count_run((0, 1), (3 * S, 0), (4 * S, 2), (6 * S, 1)),
            "one-leader was 0, then 2 (expected == 1): 1 on m2, m3",
        ),
        (
            make_leader_count_run((0, 1), (3 * S, 0), (3500 * MS, 2), (4 * S, 0), (5 * S, 2), (6 * S, 1)),
            "one-leader was 0, then 2, then 0, … 2 (expected == 1): 1 on m2, m3",
        ),
    ],
)
def test_bad_values_are_listed_in_order(staged: SyntheticRun, said: str) -> None:
    """The hints of both ``converge`` and ``stay`` list the bad values, shortened to the first three and the last."""
    found = {finding.id: finding for finding in judge(staged.record()).findings}
    for name in ("converges", "stays"):
        assert (found[name].verdict, found[name].hint.partition("; ")[0]) == ("fail", said)


@pytest.mark.parametrize(
    ("reasons", "ending"),
    [(("timeout", "refused", "status 503"), ": timeout; and at the end status 503"), (("timeout", "timeout"), ": timeout")],
)
def test_the_last_reason_is_given_if_it_has_changed(reasons, ending) -> None:
    """The first reason is usually the fault itself, and the last one is why the system has not recovered."""
    points = [IndicatorPoint(tick=0, start=0, end=0, value=0, state="bad", reason=reason) for reason in reasons]
    assert describe_bad_values(
        make_leader_count_run((0, 1)).record(), points, SimpleNamespace(name="up", kind="state", alert="", band="== 1")
    ).endswith(ending)


def test_lasting_relapse_does_not_suggest_allowing_flaps(golden) -> None:
    """Counting only the first recovery would hide the second leader that appeared later and stayed."""
    turns = make_leader_count_run((0, 1), (3 * S, 0), (3400 * MS, 1), (6 * S, 2))
    (found,) = [finding for finding in judge(turns.record()).findings if finding.id == "converges"]
    assert found.sentence == golden
    assert "flaps: allowed" not in found.sentence


@pytest.mark.parametrize(
    ("query", "good", "values", "named"),
    [
        ("sum(x)", "<= 1", (1, 1, 0), "1 on m1, m2"),
        ("sum(x)", "<= 1", (1, 1, 1), "1 on m1, m2, m3"),
        ("count(x == 0)", "<= 1", (0, 1, 0), "1 on m1, m3"),
        ("max(x)", "<= 5", (1, 9, 2), "9 on m2"),
        ("min(x)", ">= 1", (1, 1, 0), "0 on m3"),
        ("sum(x)", "== 3", (0, 1, 1), "0 on m1"),
        ("sum(x)", "== 1", (0, 0, 0), ""),
    ],
)
def test_the_members_that_broke_the_threshold_are_named(query, good, values, named) -> None:
    """They are the ones that stand out in the direction of the bad value."""
    storage = SyntheticRun(series={"x": lambda member, _: float(values[int(member[1:]) - 1])}).record().samples
    tick, make_evaluator = storage.rounds_of("scrape")[0].tick, partial(Evaluator, parse(query), EvaluationSettings())
    value = make_evaluator().number(storage, tick)
    assert describe_culprits(make_evaluator, storage, tick, value=value, band=Band.parse(good)) == named
