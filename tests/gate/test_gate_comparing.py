"""Tests of comparing a build with earlier releases: regressions are reported with numbers, and so is a lack of data."""

from __future__ import annotations

from typing import Any

import pytest
from gate_worlds import NOW, SECOND, decided, history, one_run, overrides, policy, result
from msgspec import structs
from test_gate_law import ACCEPT

from meshkit_chaos.gate.decision import Decision, Item
from meshkit_chaos.gate.overrides import Overrides
from meshkit_chaos.history.data_model import PastRun, PastScenario

POLICY = """version: 1
match: commit
runs: 3
regression:
  false_alarms: 5%%
  baseline: {subject: {branch: main}, releases_by: version, lag: 10d, at_least: 5}
  until_baseline: %s
requirements:
  - {id: a, scenarios: [leader-killed], regression: on}
"""
CLOSED, OPEN = policy(POLICY % "closed"), policy(POLICY % "absolute-only")
FAST = (900, 950, 1000, 1050, 1100, 980, 1020, 940)


def runs_of(*ms: int, verdict: str = "pass", prefix: str = "N") -> tuple[PastRun, ...]:
    return tuple(
        one_run(verdict, number, time=(one * 10**6, (one + 20) * 10**6), prefix=prefix)  # type: ignore[arg-type]  # verdict is "pass" or "fail"
        for number, one in enumerate(ms)
    )


def release(version: str, days: float, ms: tuple[int, ...] = FAST, *, failing: int = 0, **changes: Any) -> PastScenario:
    """Build the result of an earlier release, measured ``days`` days ago, with ``failing`` additional failed runs."""
    held = (*runs_of(*ms, prefix=version), *runs_of(*(8000 for _ in range(failing)), verdict="fail", prefix=f"{version}f"))
    subject = {"commit": f"c{version}", "branch": "main", "version": version}
    one = result("pass", hours=24 * days, runs=held, subject=subject)
    return structs.replace(one, **changes)


def new(*ms: int, flaky: int = 0) -> PastScenario:
    held = (*runs_of(*ms), *runs_of(*(8000 for _ in range(flaky)), verdict="fail", prefix="F"))
    return structs.replace(result("pass", runs=held), flaky=flaky > 0)


def about(*results: PastScenario, rules: Any = CLOSED, file: Overrides | None = None) -> tuple[Decision, Item]:
    """Evaluate the gate on the results, and return the decision and its scenario item."""
    decision = decided(history(*results), rules, file)
    return decision, next(item for item in decision.items if item.scenario)


def test_a_subject_that_is_as_good_passes(golden) -> None:
    """Times like those of the previous release open the gate, and the decision includes the test statistics."""
    decision, item = about(new(960, 1010, 1040), release("1.4.1", 20))
    assert (decision.exit_code, item.code) == (0, "passed")
    assert {(one.kind, one.release, one.worse) for one in item.comparisons} == {
        ("failures", "1.4.1", False),
        ("time", "1.4.1", False),
    }
    assert all(0 < one.least <= one.level == 0.025 and 0 < one.power < 1 for one in item.comparisons)
    assert decision.notes[0] == golden


def test_a_slower_subject_is_blamed_within_its_limit(golden) -> None:
    """Twice as slow is a regression although the 5 s limit is met, and the reason gives its size and significance."""
    decision, item = about(new(2000, 2100, 1900), release("1.4.1", 20))
    assert (decision.exit_code, item.code) == (1, "regression")
    assert item.sentence == golden
    assert (item.first_bad, item.last_good) == (None, None)


def test_a_significant_little_is_no_news() -> None:
    """A slowdown below the minimum effect of 20 % does not block, even with the smallest possible p-value."""
    decision, item = about(new(1130, 1140, 1150), release("1.4.1", 20))
    assert decision.open
    time = next(one for one in item.comparisons if one.kind == "time")
    assert time.p == pytest.approx(time.least)


def test_creep_is_seen_against_the_best_release() -> None:
    """A build that is only slightly slower than the last release is still a regression against the faster ones before it."""
    slow = tuple(int(one * 1.9) for one in FAST)
    middle = tuple(int(one * 1.4) for one in FAST)
    decision, item = about(new(2000, 1950, 2050), release("1.4.1", 12, slow), release("1.4.0", 20, middle), release("1.3", 30))
    assert (decision.exit_code, item.code) == (1, "regression")
    assert all(one.level == pytest.approx(0.05 / 6) for one in item.comparisons), "shared over two kinds and three releases"
    assert {one.release for one in item.comparisons if one.worse} == {"1.3", "1.4.0"}


def test_the_baseline_is_lagged_of_its_class_and_of_its_branch(golden) -> None:
    """Runs that are too recent, too few, or of another class or branch are no baseline, so ``until_baseline`` decides."""
    young, elsewhere = release("1.4.1", 9), release("1.4.1", 20, environment_class="lab-2")
    apart = release("1.4.1", 20, subject={"commit": "x", "branch": "topic", "version": "1.4.1"})
    few = release("1.4.1", 20, FAST[:4])
    for old in (young, elsewhere, apart, few):
        decision, item = about(new(2000, 2100, 1900), old)
        assert (decision.exit_code, item.code) == (2, "no-baseline"), old
        decision, item = about(new(2000, 2100, 1900), old, rules=OPEN)
        assert decision.open
        assert item.notes[0] == golden


def test_too_little_history_says_whose_runs_lack(golden) -> None:
    """The reason states whether the build or the baseline has too few runs, and how many would be enough."""
    one_is_enough = (POLICY % "closed").replace("runs: 3", "runs: 1").replace("5%", "3.5%")
    earlier = release("1.4.1", 20, FAST * 3), release("1.4.0", 30, FAST * 3)
    _, item = about(new(2000), earlier[0], rules=policy(one_is_enough))
    assert item.code == "no-baseline"
    assert item.sentence == golden
    _, item = about(new(2000), *earlier, rules=policy(one_is_enough))
    assert item.sentence == golden


def test_failing_runs_do_not_make_the_baseline_slow() -> None:
    """A release's failed runs count as failures, and their times are left out of the baseline."""
    decision, item = about(new(2000, 2100, 1900), release("1.4.1", 20, failing=6))
    assert (decision.exit_code, item.code) == (1, "regression")
    time = next(one for one in item.comparisons if one.kind == "time")
    assert (time.old, time.new) == (len(FAST), 3)


def test_a_pass_that_fails_more_often_is_a_regression(golden) -> None:
    """A flaky pass is a regression if it has significantly more failed runs than the previous release."""
    decision, item = about(new(1000, 980, 1020, 990, flaky=4), release("1.4.1", 20, FAST * 3))
    assert (decision.exit_code, item.code) == (1, "regression")
    assert item.sentence == golden
    assert about(new(1000, 980, 1020, 990, flaky=1), release("1.4.1", 20, FAST * 3))[0].open, "one failure is too few"


def test_every_result_of_the_subject_counts_where_it_is_compared(golden) -> None:
    """A later pass cannot make up for an inconclusive result here, because losing a slow result must not open the gate."""
    silent = result("inconclusive", hours=5)
    decision, item = about(new(960, 1010, 1040), silent, release("1.4.1", 20))
    assert (decision.exit_code, item.code) == (2, "inconclusive")
    assert item.sentence == golden


def test_an_override_of_the_time_accepts_being_slower() -> None:
    """An override up to 9 s accepts a regression to about 2 s, but an override below the measured time does not."""
    fair = overrides(ACCEPT % "{within: 9s}")
    decision, item = about(new(2000, 2100, 1900), release("1.4.1", 20), file=fair)
    assert (decision.exit_code, item.code, item.overrides) == (0, "waived", ("a",))
    assert decision.overrides[0].refusal == ""
    short = overrides(ACCEPT % "{within: 2s}")
    assert about(new(2000, 2100, 1900), release("1.4.1", 20), file=short)[0].exit_code == 1
    assert NOW > SECOND


def spread(one: PastScenario, window: int = 10 * 10**9) -> PastScenario:
    runs = (structs.replace(run, moment=run.number * 10**9, spread=window) for run in one.runs)
    return structs.replace(one, runs=tuple(runs))


def test_only_runs_that_struck_alike_are_compared(golden) -> None:
    """The first build with an injection window is not compared with earlier ones, because new offsets can be slower."""
    slow, before = new(2000, 2100, 1900), release("1.4.1", 20)
    assert about(slow, before)[1].code == "regression"
    decision, item = about(spread(slow), before, rules=OPEN)
    assert (decision.exit_code, item.comparisons) == (0, ())
    assert item.notes[0] == golden
    assert about(spread(slow), before)[1].code == "no-baseline"
    assert about(spread(slow), spread(before))[1].code == "regression"
    assert about(spread(slow, 5 * 10**9), spread(before), rules=OPEN)[1].comparisons == ()
