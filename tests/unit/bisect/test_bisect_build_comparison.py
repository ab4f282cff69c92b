"""Tests for the comparison of two builds: its conclusions and its error rates."""

import pytest
from msgspec import structs

from meshkit_chaos.bisect.compare_report import summarize_differences
from meshkit_chaos.bisect.compare_statistics import BuildDifference, find_differences
from meshkit_chaos.bisect.trials import ObjectiveResult, explain_indirect_failure, extract_objective_results
from meshkit_chaos.verdict.model import Finding, Measurement, Verdict
from tests.support.bisect.made_up_histories import SECOND, make_objective_result, make_trial

Runs = list[ObjectiveResult | None]
FAST_RUNS: Runs = [make_objective_result(1.05 + number % 3 / 10) for number in range(12)]
SLOW_RUNS: Runs = [make_objective_result(2.35 + number % 4 / 10) for number in range(12)]
NEVER_RECOVERED = ObjectiveResult(failed=True, lo=9 * SECOND, limit=3 * SECOND)


def compare_runs(base: Runs, head: Runs) -> BuildDifference:
    return find_differences(
        {"leader-killed": [(make_trial(one), make_trial(other)) for one, other in zip(base, head, strict=True)]}
    )[0]


@pytest.mark.parametrize(
    ("base", "head", "verdict", "sentence"),
    [
        (FAST_RUNS, SLOW_RUNS, "fail", "1.15 s to 1.55 s slower"),
        (SLOW_RUNS, FAST_RUNS, "pass", "1.15 s to 1.55 s faster"),
        (FAST_RUNS, FAST_RUNS[::-1], "pass", "no difference above 200 ms was detected in 12 runs of each"),
        (
            FAST_RUNS,
            [NEVER_RECOVERED] * 12,
            "fail",
            "fails, unlike the base: in 12 of 12 runs (base: 0); at least 7.75 s slower",
        ),
        ([NEVER_RECOVERED] * 12, FAST_RUNS, "pass", "fails less often: in 0 of 12 runs (base: 12"),
        (FAST_RUNS, [NEVER_RECOVERED, *FAST_RUNS[1:]], "inconclusive", "fails in 1 of 12 runs (base: 0); this may be chance"),
        (FAST_RUNS[:3], SLOW_RUNS[:3], "inconclusive", "too few runs to detect any difference"),
        ([NEVER_RECOVERED] * 3, FAST_RUNS[:3], "inconclusive", "are needed; fails in 0 (base: 3)"),
        (
            FAST_RUNS,
            [None] * 12,
            "inconclusive",
            "12 of 12 pairs of runs had no verdict (base: 0, head: 12): a member did not start",
        ),
        (FAST_RUNS, [None] * 4 + FAST_RUNS[4:], "inconclusive", "(base: 0, head: 4)"),
        (FAST_RUNS, [None, *FAST_RUNS[1:]], "pass", "(base: 0, head: 1)"),
        ([None, *FAST_RUNS[1:]], [NEVER_RECOVERED, *FAST_RUNS[1:]], "inconclusive", "(base: 1, head: 0)"),
        ([NEVER_RECOVERED] * 12, [NEVER_RECOVERED] * 12, "inconclusive", "fails on both builds: in 12 of 12"),
        ([NEVER_RECOVERED] * 12, [NEVER_RECOVERED, *FAST_RUNS[1:]], "inconclusive", "fails on both builds: in 1 of 12"),
        ([], [], "inconclusive", "too few runs"),
    ],
)
def test_difference_is_reported_with_its_bounds(base: Runs, head: Runs, verdict: str, sentence: str) -> None:
    """Each outcome has its description and verdict, and a lack of evidence is never a pass."""
    found = compare_runs(base, head)
    assert sentence in found.sentence
    assert summarize_differences([found])[0] == verdict


@pytest.mark.parametrize(
    ("objective", "others", "cause"),
    [
        ("inconclusive", ["start-failed-a", "verify-up"], "start-failed-a"),
        ("pass", ["verify-up"], "verify-up"),
        ("fail", [], ""),
        ("pass", [], ""),
    ],
)
def test_the_cause_is_named_if_the_objective_did_not_fail_itself(objective: str, others: list[str], cause: str) -> None:
    """A failed start explains more than the missing recovery that follows from it."""
    findings = (
        Finding(about="objective", id="leader", verdict=objective, sentence=""),
        *(Finding(about="outcome", id=name, verdict="fail", sentence=name) for name in others),
    )
    run = Verdict(run="", scenario="", title="", verdict="fail", outcome="completed", environment="clean", findings=findings)
    assert explain_indirect_failure(run) == cause


@pytest.mark.parametrize(
    ("lo", "hi", "around", "kept"),
    [(95, 105, "pass", True), (20, 300, "pass", False), (150, 160, "pass", False), (95, 105, "invalid", False)],
)
def test_a_time_too_close_to_call_still_counts_as_a_time(lo: int, hi: int, around: str, kept: bool) -> None:
    """An inconclusive time still counts, unless it has gaps, is a failure excused by a busy machine, or is
    from an invalid run.
    """
    time = Measurement(lo=lo, hi=hi, limit=100, resolution=10, window=(0, 400))
    findings = (
        Finding(about="objective", id="leader", verdict="inconclusive", sentence="", measured=time),
        Finding(about="assumption", id="steady", verdict=around, sentence=""),
    )
    run = Verdict(
        run="", scenario="", title="", verdict="inconclusive", outcome="completed", environment="clean", findings=findings
    )
    assert [one.verdict for one in extract_objective_results(run).values()][:1] == ["inconclusive"] * kept


def test_head_that_never_starts_is_worse() -> None:
    """The reason is the head's crash, even if the base has no verdict either."""
    base, head = make_trial(None), structs.replace(make_trial(None), started=False, problem="ImportError")
    (found,) = find_differences({"killed": [(base, head)] * 5})
    assert (found.kind, found.sentence.endswith("ImportError")) == ("fails", True)


def test_objective_that_no_run_decided_prevents_a_pass() -> None:
    """The scenario's other objectives do not hide it."""
    found = find_differences({"killed": [(make_trial(one), make_trial(one)) for one in FAST_RUNS]}, {"killed": ["writes"]})
    assert [one.kind for one in found] == ["same", "undecided"]


def test_a_crash_counts_against_its_own_cause_and_no_objective():
    """A search can follow the cause, because runs without it count as passes."""
    met = Finding(about="objective", id="leader", verdict="pass", sentence="")
    crash = Finding(about="outcome", id="member-died-a", verdict="fail", sentence="")
    for verdict, findings in (("fail", (met, crash)), ("pass", (met,))):
        run = Verdict(
            run="", scenario="", title="", verdict=verdict, outcome="completed", environment="clean", findings=findings
        )
        results = extract_objective_results(run)
        assert (results["leader"].verdict, results["member.crashed"].verdict) == ("pass", verdict)
