"""Tests of comparing a build with earlier releases: regressions are reported with numbers, and so is a lack of data."""

import pytest
from msgspec import structs

from meshkit_chaos.history.model import PastScenario
from tests.support.gate.gate_builders import make_overrides, make_policy, make_result
from tests.support.gate.override_texts import OVERRIDE_TEMPLATE
from tests.support.gate.regression_builders import (
    FAST_MS,
    OPEN,
    POLICY,
    candidate_result,
    compare_results,
    past_release,
)


def test_build_as_fast_as_the_last_release_passes(golden) -> None:
    """Times like those of the previous release open the gate, and the decision includes the test statistics."""
    decision, item = compare_results(candidate_result(960, 1010, 1040), past_release("1.4.1", 20))
    assert (decision.exit_code, item.code) == (0, "passed")
    assert {(one.kind, one.release, one.worse) for one in item.comparisons} == {
        ("failures", "1.4.1", False),
        ("time", "1.4.1", False),
    }
    assert all(0 < one.least <= one.level == 0.025 and 0 < one.power < 1 for one in item.comparisons)
    assert decision.notes[0] == golden


def test_slower_build_is_a_regression_even_within_its_limit(golden) -> None:
    """Twice as slow is a regression although the 5 s limit is met, and the reason gives its size and significance."""
    decision, item = compare_results(candidate_result(2000, 2100, 1900), past_release("1.4.1", 20))
    assert (decision.exit_code, item.code) == (1, "regression")
    assert item.sentence == golden
    assert (item.first_bad, item.last_good) == (None, None)


def test_small_significant_slowdown_is_not_a_regression() -> None:
    """A slowdown below the minimum effect of 20 % does not block, even with the smallest possible p-value."""
    decision, item = compare_results(candidate_result(1130, 1140, 1150), past_release("1.4.1", 20))
    assert decision.open
    time = next(one for one in item.comparisons if one.kind == "time")
    assert time.p == pytest.approx(time.least)


def test_gradual_slowdown_is_detected_against_older_releases() -> None:
    """A build that is only slightly slower than the last release is still a regression against the faster ones before it."""
    slow = tuple(int(one * 1.9) for one in FAST_MS)
    middle = tuple(int(one * 1.4) for one in FAST_MS)
    decision, item = compare_results(
        candidate_result(2000, 1950, 2050),
        past_release("1.4.1", 12, slow),
        past_release("1.4.0", 20, middle),
        past_release("1.3", 30),
    )
    assert (decision.exit_code, item.code) == (1, "regression")
    assert all(one.level == pytest.approx(0.05 / 6) for one in item.comparisons), "shared over two kinds and three releases"
    assert {one.release for one in item.comparisons if one.worse} == {"1.3", "1.4.0"}


def test_baseline_excludes_recent_runs_other_classes_and_branches(golden) -> None:
    """Runs that are too recent, too few, or of another class or branch are no baseline, so ``until_baseline`` decides."""
    young, elsewhere = past_release("1.4.1", 9), past_release("1.4.1", 20, environment_class="lab-2")
    apart = past_release("1.4.1", 20, subject={"commit": "x", "branch": "topic", "version": "1.4.1"})
    few = past_release("1.4.1", 20, FAST_MS[:4])
    for old in (young, elsewhere, apart, few):
        decision, item = compare_results(candidate_result(2000, 2100, 1900), old)
        assert (decision.exit_code, item.code) == (2, "no-baseline"), old
        decision, item = compare_results(candidate_result(2000, 2100, 1900), old, rules=OPEN)
        assert decision.open
        assert item.notes[0] == golden


def test_too_few_runs_message_names_the_side_that_lacks_them(golden) -> None:
    """The reason states whether the build or the baseline has too few runs, and how many would be enough."""
    one_is_enough = (POLICY % "closed").replace("runs: 3", "runs: 1").replace("5%", "3.5%")
    earlier = past_release("1.4.1", 20, FAST_MS * 3), past_release("1.4.0", 30, FAST_MS * 3)
    _, item = compare_results(candidate_result(2000), earlier[0], rules=make_policy(one_is_enough))
    assert item.code == "no-baseline"
    assert item.sentence == golden
    _, item = compare_results(candidate_result(2000), *earlier, rules=make_policy(one_is_enough))
    assert item.sentence == golden


def test_failing_runs_do_not_make_the_baseline_slow() -> None:
    """A release's failed runs count as failures, and their times are left out of the baseline."""
    decision, item = compare_results(candidate_result(2000, 2100, 1900), past_release("1.4.1", 20, failing=6))
    assert (decision.exit_code, item.code) == (1, "regression")
    time = next(one for one in item.comparisons if one.kind == "time")
    assert (time.old, time.new) == (len(FAST_MS), 3)


def test_a_pass_that_fails_more_often_is_a_regression(golden) -> None:
    """A flaky pass is a regression if it has significantly more failed runs than the previous release."""
    decision, item = compare_results(candidate_result(1000, 980, 1020, 990, flaky=4), past_release("1.4.1", 20, FAST_MS * 3))
    assert (decision.exit_code, item.code) == (1, "regression")
    assert item.sentence == golden
    assert compare_results(candidate_result(1000, 980, 1020, 990, flaky=1), past_release("1.4.1", 20, FAST_MS * 3))[0].open, (
        "one failure is too few"
    )


def test_inconclusive_result_blocks_when_regressions_are_checked(golden) -> None:
    """A later pass cannot make up for an inconclusive result here, because losing a slow result must not open the gate."""
    silent = make_result("inconclusive", hours=5)
    decision, item = compare_results(candidate_result(960, 1010, 1040), silent, past_release("1.4.1", 20))
    assert (decision.exit_code, item.code) == (2, "inconclusive")
    assert item.sentence == golden


def test_time_override_also_accepts_a_regression() -> None:
    """An override up to 9 s accepts a regression to about 2 s, but an override below the measured time does not."""
    fair = make_overrides(OVERRIDE_TEMPLATE % "{within: 9s}")
    decision, item = compare_results(candidate_result(2000, 2100, 1900), past_release("1.4.1", 20), file=fair)
    assert (decision.exit_code, item.code, item.overrides) == (0, "waived", ("a",))
    assert decision.overrides[0].refusal == ""
    short = make_overrides(OVERRIDE_TEMPLATE % "{within: 2s}")
    decision, _ = compare_results(candidate_result(2000, 2100, 1900), past_release("1.4.1", 20), file=short)
    assert (decision.exit_code, decision.overrides[0].refusal) == (1, "beyond")


def test_runs_at_a_fixed_offset_need_a_rerun_and_no_weaker_policy() -> None:
    """The baseline is there, but such runs are not compared with it."""
    result = candidate_result(960, 1010, 1040)
    result = structs.replace(result, runs=tuple(structs.replace(run, moment=10**9) for run in result.runs))
    item = compare_results(result, past_release("1.4.1", 20))[1]
    assert (item.code, [command.split()[1] for command in item.commands]) == ("no-baseline", ["run"])
    assert "--offset" not in item.commands[0]


def with_spread(one: PastScenario, window: int = 10 * 10**9) -> PastScenario:
    runs = (structs.replace(run, moment=run.number * 10**9, spread=window) for run in one.runs)
    return structs.replace(one, runs=tuple(runs))


def test_only_runs_with_the_same_injection_window_are_compared(golden) -> None:
    """The first build with an injection window is not compared with earlier ones, because new offsets can be slower."""
    slow, before = candidate_result(2000, 2100, 1900), past_release("1.4.1", 20)
    assert compare_results(slow, before)[1].code == "regression"
    decision, item = compare_results(with_spread(slow), before, rules=OPEN)
    assert (decision.exit_code, item.comparisons) == (0, ())
    assert item.notes[0] == golden
    assert compare_results(with_spread(slow), before)[1].code == "no-baseline"
    assert compare_results(with_spread(slow), with_spread(before))[1].code == "regression"
    assert compare_results(with_spread(slow, 5 * 10**9), with_spread(before), rules=OPEN)[1].comparisons == ()


def test_the_builds_own_version_does_not_displace_an_earlier_release() -> None:
    """Only the oldest of the three earlier releases was fast."""
    slow = tuple(time + 1000 for time in FAST_MS)
    earlier = [past_release(name, days, slow) for name, days in (("1.4.2", 15), ("1.4.1", 20), ("1.4.0", 25))]
    _, item = compare_results(candidate_result(2000, 2100, 1900, 2050, 1950), *earlier, past_release("1.3.0", 30))
    assert item.code == "regression"
