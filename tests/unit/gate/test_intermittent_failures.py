"""Tests of defects that show only at some injection offsets: the gate stays closed until enough offsets have passed."""

import re
from types import ModuleType

import pytest
from msgspec import structs

from meshkit_chaos.gate.decision.recent_failures import REQUIRED_PASSES
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.verdict.model import VerdictName
from tests.support.gate.gate_builders import (
    COMMIT_POLICY,
    make_decision,
    make_history,
    make_overrides,
    make_policy,
    make_result,
    make_run,
)
from tests.support.gate.intermittent_nights import nights
from tests.support.gate.override_texts import override_entry, overrides_yaml

__all__ = ["nights"]  # fixtures


SECOND = 10**9
WINDOW = 10 * SECOND


def nightly_result(
    verdict: VerdictName, day: float, *, strikes: int = 5, commit: str = "", window: int = WINDOW
) -> PastScenario:
    """Build a result from ``day`` days ago with ``strikes`` runs. Only the last run has ``verdict``, and the others pass."""
    verdicts: list[VerdictName] = ["pass"] * (strikes - 1) + [verdict]
    runs = tuple(
        make_run(
            word, number, prefix=f"D{day}x", moment=number * SECOND + int(day * 1000) if window else None, spread=window or None
        )
        for number, word in enumerate(verdicts)
    )
    return make_result(verdict, hours=24 * day + 2, commit=commit or f"build{day}", runs=runs)


def test_lucky_pass_after_an_intermittent_failure_is_blocked(golden) -> None:
    """The newest build passed by luck. The reason names the failed night, the passes since, and the command to run."""
    tonight = nightly_result("pass", 0, commit="c0ffee")
    decision = make_decision(
        make_history(tonight, nightly_result("fail", 1), *(nightly_result("pass", day) for day in range(2, 9)))
    )
    (item,) = decision.items
    assert (decision.exit_code, item.code, item.verdict) == (1, "failed", "pass")
    assert item.sentence == golden
    assert f"meshkit-chaos run leader-killed --repeat {REQUIRED_PASSES - 5} --spread 10s --subject version=1.4.2" in item.remedy


@pytest.mark.parametrize(
    ("opens", "nights"),
    [
        (True, [nightly_result("pass", 1), nightly_result("pass", 2), nightly_result("fail", 3)]),
        (False, [nightly_result("pass", 1), nightly_result("fail", 3)]),
        (True, [nightly_result("fail", 1, window=0)]),
        (False, [nightly_result("fail", 1, window=5 * SECOND)]),
        (True, [nightly_result("pass", 1), nightly_result("pass", 2), nightly_result("fail", 3, window=5 * SECOND)]),
        (False, [nightly_result("pass", 1), nightly_result("pass", 2), nightly_result("fail", 3, window=20 * SECOND)]),
        (True, [nightly_result("fail", 11)]),
        (True, [nightly_result("pass", day) for day in range(1, 9)]),
    ],
)
def test_enough_passes_since_the_failure_open_the_gate(opens: bool, nights: list[PastScenario]) -> None:
    """Enough consecutive passes show a fix. Failures from long ago or without an injection window do not block."""
    assert make_decision(make_history(nightly_result("pass", 0, commit="c0ffee"), *nights)).open is opens


def test_extra_run_without_a_window_does_not_clear_a_failure() -> None:
    """One more pass that injects directly after the baseline does not cancel a failure within the injection window."""
    own = nightly_result("pass", 0.1, commit="c0ffee")
    again = nightly_result("pass", 0, commit="c0ffee", strikes=1, window=0)
    assert not make_decision(make_history(again, own, nightly_result("fail", 1))).open


@pytest.mark.parametrize(("window", "moment"), [(0, None), (None, SECOND), (2 * SECOND, SECOND)])
def test_easier_injection_timing_does_not_open_the_gate(window: int | None, moment: int | None, golden) -> None:
    """A pass directly after the baseline, at a chosen offset or in another window does not cancel earlier failed nights."""
    (run,) = (make_run("pass", 1, prefix="LUCKY", moment=moment, spread=window or None),)
    own = make_result("pass", hours=1, commit="c0ffee", runs=(run,))
    decision = make_decision(make_history(own, nightly_result("fail", 1), nightly_result("fail", 2)))
    assert not decision.open
    assert decision.items[0].sentence == golden


def test_override_of_the_builds_failure_also_covers_failed_nights() -> None:
    """An override that accepts the build's measured time opens the gate without a second override for the failed nights."""
    held = make_history(nightly_result("fail", 0, commit="c0ffee"), nightly_result("fail", 1))
    assert not make_decision(held).open
    assert make_decision(held, file=make_overrides(overrides_yaml(override_entry()))).open


def with_time(result: PastScenario, seconds: int | None) -> PastScenario:
    """Give the last run of a result another recovery time, or no measured end."""
    *others, last = result.runs
    slow = structs.replace(last.objectives[0], lo=6 * SECOND, hi=seconds and seconds * SECOND)
    return structs.replace(result, runs=(*others, structs.replace(last, objectives=(slow,))))


@pytest.mark.parametrize(
    ("earlier", "strikes", "opens"), [(9, 5, True), (10, 5, False), (None, 5, False), (10, REQUIRED_PASSES, True)]
)
def test_override_of_the_builds_failure_does_not_hide_a_worse_night(earlier, strikes, opens) -> None:
    """The build may have the worse defect too, until enough runs were within the accepted 9 s."""
    held = make_history(
        nightly_result("fail", 0, strikes=strikes, commit="c0ffee"), with_time(nightly_result("fail", 1), earlier)
    )
    assert make_decision(held, file=make_overrides(overrides_yaml(override_entry()))).open is opens


def test_suggested_override_covers_a_worse_night() -> None:
    """One approval is enough."""
    held = make_history(nightly_result("fail", 0, commit="c0ffee"), with_time(nightly_result("fail", 1), 12))
    (item,) = make_decision(held).items
    assert "--within 15s" in item.commands[0]
    assert make_decision(held, file=make_overrides(overrides_yaml(override_entry().replace("9s", "12s")))).open


def test_failure_at_a_chosen_offset_counts() -> None:
    """A failure at a deliberately chosen offset is real, so the next commit must show that it is fixed."""
    found = make_result("fail", hours=26, commit="worst", runs=(make_run("fail", 1, prefix="SOUGHT", moment=SECOND),))
    assert not make_decision(make_history(nightly_result("pass", 0, commit="c0ffee"), found)).open
    assert make_decision(make_history(nightly_result("pass", 0, strikes=REQUIRED_PASSES, commit="c0ffee"), found)).open


def test_policy_or_override_can_allow_failed_nights() -> None:
    """A policy's own limit of failed nights replaces the default rule, and an override can accept failed nights."""
    held = make_history(nightly_result("pass", 0, commit="c0ffee"), nightly_result("fail", 1))
    assert make_decision(
        held, make_policy(COMMIT_POLICY.replace(b"killed]}", b"killed], failures: {at_most: 1, nights: 10}}"))
    ).open
    accepted = overrides_yaml(override_entry().replace("within: 9s", "failing_runs: 1"))
    assert make_decision(held, file=make_overrides(accepted)).open


def test_documented_detection_rates_meet_their_targets(nights: ModuleType) -> None:
    """The documented detection rates reach their targets at the stated cost, and false alarms stay within 1 %."""
    regression, alarms = nights.published_tables().split("**False alarms.**")
    for mesh, strikes in (("deployed by each run", 5), ("already running", 10)):
        row = re.search(rf"\| {mesh} \| {strikes} \| 10 s \| (\d+) % \| (\d+) % \| (\d+) % \| ([\d.]+) \|", regression)
        assert row is not None
        assert int(row[1]) >= 90
        assert int(row[2]) >= 95
        assert int(row[3]) <= 1
        assert float(row[4]) == pytest.approx(strikes * 28 / 60, abs=0.1)
    shares = re.findall(r"\| ([\d.]+) % \|$", alarms, re.MULTILINE)
    assert len(shares) == 3
    assert all(float(share) <= 1 for share in shares)


@pytest.mark.parametrize(
    ("day", "position", "opens"), [(0, 0, False), (1, 2, False), (2, 4, False), (2, 3, True), (3, 4, True)]
)
def test_a_tolerated_failure_restarts_the_streak(day, position, opens):
    """Four nights of five runs follow the failure, and retries hide one failed run among them."""
    nights = [nightly_result("pass", one, commit="" if one else "c0ffee") for one in range(4)]
    runs = list(nights[day].runs)
    runs[position] = structs.replace(runs[position], verdict="fail")
    nights[day] = structs.replace(nights[day], runs=tuple(runs), flaky=True)
    assert make_decision(make_history(*nights, nightly_result("fail", 5))).open == opens


def test_a_later_builds_failure_demands_nothing():
    """The build's answer is the same before and after that failure (rule 7)."""
    assert make_decision(make_history(nightly_result("pass", 1, strikes=1, commit="c0ffee"), nightly_result("fail", 0))).open


def test_the_suggested_series_starts_with_the_offset_that_failed() -> None:
    """Eleven random offsets can miss a narrow defect. An offset that has passed since is not repeated."""
    failed, own = nightly_result("fail", 1), nightly_result("pass", 0, commit="c0ffee")
    assert "--offset 4000001us " in make_decision(make_history(failed, own)).items[0].commands[0]
    again = make_result("pass", hours=1, runs=(make_run("pass", moment=failed.runs[-1].moment),))
    assert "--offset" not in make_decision(make_history(failed, own, again)).items[0].remedy
