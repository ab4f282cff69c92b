"""Tests of defects that show only at some injection offsets: the gate stays closed until enough offsets have passed."""

from __future__ import annotations

import importlib.util
import re
import sys
from pathlib import Path
from types import ModuleType

import pytest
from gate_worlds import COMMIT_POLICY, decided, history, one_run, overrides, policy, result
from msgspec import structs
from test_gate_evasions import entry, file

from meshkit_chaos.gate.intermittent_failure_fixes import REQUIRED_PASSES
from meshkit_chaos.history.data_model import PastScenario
from meshkit_chaos.judge.verdict import VerdictName

ROOT = Path(__file__).parents[2]
SECOND = 10**9
WINDOW = 10 * SECOND


def night(verdict: VerdictName, day: float, *, strikes: int = 5, commit: str = "", window: int = WINDOW) -> PastScenario:
    """Build a result from ``day`` days ago with ``strikes`` runs. Only the last run has ``verdict``, and the others pass."""
    words: list[VerdictName] = ["pass"] * (strikes - 1) + [verdict]
    runs = tuple(
        one_run(
            word, number, prefix=f"D{day}x", moment=number * SECOND + int(day * 1000) if window else None, spread=window or None
        )
        for number, word in enumerate(words)
    )
    return result(verdict, hours=24 * day + 2, commit=commit or f"build{day}", runs=runs)


def test_the_gate_stays_shut_after_a_failure_that_most_moments_miss(golden) -> None:
    """The newest build passed by luck. The reason names the failed night, the passes since, and the command to run."""
    tonight = night("pass", 0, commit="c0ffee")
    decision = decided(history(tonight, night("fail", 1), *(night("pass", day) for day in range(2, 9))))
    (item,) = decision.items
    assert (decision.exit_code, item.code, item.verdict) == (1, "failed", "pass")
    assert item.sentence == golden
    assert f"meshkit-chaos run leader-killed --repeat {REQUIRED_PASSES} --spread 10s --subject version=1.4.2" in item.remedy


@pytest.mark.parametrize(
    ("opens", "nights"),
    [
        (True, [night("pass", 1), night("pass", 2), night("fail", 3)]),
        (False, [night("pass", 1), night("fail", 3)]),
        (True, [night("fail", 1, window=0)]),
        (False, [night("fail", 1, window=5 * SECOND)]),
        (True, [night("pass", 1), night("pass", 2), night("fail", 3, window=5 * SECOND)]),
        (False, [night("pass", 1), night("pass", 2), night("fail", 3, window=20 * SECOND)]),
        (True, [night("fail", 11)]),
        (True, [night("pass", day) for day in range(1, 9)]),
    ],
)
def test_what_shows_that_it_was_mended(opens: bool, nights: list[PastScenario]) -> None:
    """Enough consecutive passes show a fix. Failures from long ago or without an injection window do not block."""
    assert decided(history(night("pass", 0, commit="c0ffee"), *nights)).open is opens


def test_enough_strikes_of_the_build_itself_will_do() -> None:
    """The build's own passes suffice whatever other builds did meanwhile, because a fix is tested before it is merged."""
    own = night("pass", 1, strikes=REQUIRED_PASSES, commit="c0ffee")
    assert decided(history(own, night("fail", 0))).open
    assert not decided(history(night("pass", 1, strikes=REQUIRED_PASSES - 1, commit="c0ffee"), night("fail", 0))).open


def test_striking_otherwise_once_more_opens_nothing() -> None:
    """One more pass that injects directly after the baseline does not cancel a failure within the injection window."""
    own = night("pass", 0.1, commit="c0ffee")
    again = night("pass", 0, commit="c0ffee", strikes=1, window=0)
    assert not decided(history(again, own, night("fail", 1))).open


@pytest.mark.parametrize(("window", "moment"), [(0, None), (None, SECOND), (2 * SECOND, SECOND)])
def test_a_luckier_way_to_strike_opens_nothing(window: int | None, moment: int | None, golden) -> None:
    """A pass directly after the baseline, at a chosen offset or in another window does not cancel earlier failed nights."""
    (run,) = (one_run("pass", 1, prefix="LUCKY", moment=moment, spread=window or None),)
    own = result("pass", hours=1, commit="c0ffee", runs=(run,))
    decision = decided(history(own, night("fail", 1), night("fail", 2)))
    assert not decision.open
    assert decision.items[0].sentence == golden


def test_an_accepted_failure_of_the_build_opens() -> None:
    """An override that accepts the build's measured time opens the gate without a second override for the failed nights."""
    held = history(night("fail", 0, commit="c0ffee"), night("fail", 1))
    assert not decided(held).open
    assert decided(held, file=overrides(file(entry()))).open


def test_nights_that_missed_a_stricter_limit_are_no_failures_of_today() -> None:
    """Nights that took 1 s against a mistaken limit of 500 ms do not count as failures now that the limit is 5 s."""

    def strict(one: PastScenario) -> PastScenario:
        slow = [structs.replace(run.objectives[0], lo=SECOND, hi=SECOND * 6 // 5, limit=SECOND // 2) for run in one.runs]
        return structs.replace(
            one, runs=tuple(structs.replace(run, objectives=(it,)) for run, it in zip(one.runs, slow, strict=True))
        )

    tonight = night("pass", 0, commit="c0ffee")
    assert not decided(history(tonight, night("fail", 1))).open
    assert decided(history(tonight, strict(night("fail", 1)))).open


def test_a_failure_at_a_chosen_moment_is_one() -> None:
    """A failure at a deliberately chosen offset is real, so the next commit must show that it is fixed."""
    found = result("fail", hours=26, commit="worst", runs=(one_run("fail", 1, prefix="SOUGHT", moment=SECOND),))
    assert not decided(history(night("pass", 0, commit="c0ffee"), found)).open
    assert decided(history(night("pass", 0, strikes=REQUIRED_PASSES, commit="c0ffee"), found)).open


def test_what_a_policy_or_an_override_says_holds() -> None:
    """A policy's own limit of failed nights replaces the default rule, and an override can accept failed nights."""
    held = history(night("pass", 0, commit="c0ffee"), night("fail", 1))
    assert decided(held, policy(COMMIT_POLICY.replace(b"killed]}", b"killed], failures: {at_most: 1, nights: 10}}"))).open
    accepted = file(entry().replace("within: 9s", "failing_runs: 1"))
    assert decided(held, file=overrides(accepted)).open


@pytest.fixture(scope="module")
def nights() -> ModuleType:
    """Load ``bench/lucky_nights.py`` as a module."""
    spec = importlib.util.spec_from_file_location("lucky_nights", ROOT / "bench" / "lucky_nights.py")
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    sys.modules["lucky_nights"] = module  # dataclasses resolves annotations through sys.modules
    spec.loader.exec_module(module)
    return module


def test_a_regression_at_one_moment_in_four_is_found(nights: ModuleType) -> None:
    """With five injections a night, the first bad build is nearly always blocked, and the change is reported within five
    nights.
    """
    found = nights.seen(nights.Nights(strikes=5, spread=True), histories=40)
    assert found.shut >= 0.9
    assert found.told >= 0.95
    assert found.lucky <= 0.01
    blind = nights.seen(nights.Nights(strikes=1, spread=False), histories=20)
    assert blind.shut <= 0.6
    assert blind.lucky >= 0.3


def test_a_mesh_that_stays_as_it_is_shows_no_change(nights: ModuleType) -> None:
    """An unchanged system rarely shows a change, whether or not it fails at some offsets."""
    kind = nights.Nights(strikes=5, spread=True, restarted=False)
    assert nights.false_alarms(kind, 12.0, histories=60) <= 3
    assert nights.false_alarms(kind, 8.0, histories=20) == 0


def test_the_page_claims_what_was_simulated(nights: ModuleType) -> None:
    """The documented detection rates reach their targets at the stated cost, and false alarms stay within 1 %."""
    regression, alarms = nights.written().split("**False alarms.**")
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


@pytest.mark.slow
@pytest.mark.timeout(1200)
def test_the_page_is_what_was_generated(nights: ModuleType) -> None:
    """The tables in the docs equal a fresh simulation of the current code with the same seeds."""
    assert nights.written() == nights.made(), "run: python bench/lucky_nights.py --write"
