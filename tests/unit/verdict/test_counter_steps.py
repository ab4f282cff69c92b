"""Tests that a counter's threshold applies to one sampling interval, even if scrapes are late or a member restarts."""

from collections.abc import Callable, Sequence

import pytest

from meshkit_chaos.slo import Band, Indicator, Objective
from meshkit_chaos.slo.promql import make_labels
from meshkit_chaos.verdict.indicators import IndicatorTracker, JournalFacts
from meshkit_chaos.verdict.journal.sample_store import Recorder
from meshkit_chaos.verdict.journal.samples import Round
from meshkit_chaos.verdict.objectives.stay import judge_stay
from meshkit_chaos.verdict.series import series_of
from tests.support.verdict.synthetic_run import ERRORS, MS, S, SyntheticRun

EVERY_MS = 200


def states(good: str, count: Callable[[int], float], late_ms: Sequence[int], *, where: str) -> set[str]:
    """Return the states of a counter whose scrapes are delayed by ``late_ms``. ``count`` maps a time in ms to its value."""
    follower = IndicatorTracker(Indicator(name="i", query="x_total", band=Band.parse(good), kind="event"), {})
    recorder, facts, found = Recorder(), JournalFacts(), set()
    facts.scrape_every = EVERY_MS * MS
    for number, late in enumerate(late_ms):
        tick, read = number * EVERY_MS * MS, (number * EVERY_MS + late) * MS
        start = read if where == "start" else tick
        a_round = Round(
            source="scrape", tick=tick, start=start, end=read, **{"took" if where == "member" else "stalled": read - start}
        )
        recorder.add(
            a_round, {"m": [(make_labels("x_total", {"member": "m"}), count((tick if where == "response" else read) // MS))]}
        )
        if point := follower.at(recorder, a_round, facts):
            found.add(point.state)
    return found


@pytest.mark.parametrize("where", ["start", "request", "response", "member"])
@pytest.mark.parametrize("late", [0, 15, 40, 90, 120, 185])
@pytest.mark.parametrize(
    ("good", "per_interval", "truth"),
    [
        (">= 32", 40, "good"),
        (">= 45", 40, "bad"),
        (">= 1", 4, "good"),
        ("<= 7", 10, "bad"),
        ("<= 12", 10, "good"),
        ("== 0", 3, "bad"),
        ("between 30 and 50", 40, "good"),
    ],
)
def test_a_late_scrape_never_changes_the_state_of_a_steady_counter(
    good: str, per_interval: int, truth: str, late: int, where: str
) -> None:
    """A late scrape makes one step too long and the next too short. Those steps may be unknown, but never wrong."""
    found = states(good, lambda ms: ms * per_interval // EVERY_MS, [0, 0, late, 0, 0], where=where)
    assert found - {"unknown" if late else ""} == {truth}


@pytest.mark.parametrize(
    ("before", "after", "state"), [(100, 100, "unknown"), (100, 101, "bad"), (100, 1, "bad"), (100, 0, "good"), (0, 1, "bad")]
)
def test_a_restarted_member_may_have_kept_its_counter(before: int, after: int, state: str) -> None:
    """After m1 is down from 3 s to 7.3 s, an unchanged counter is unknown, zero is good, and any other value is bad."""

    def errors(member: str, at: int) -> float:
        return 0 if member != "m1" else before if at < 5 * S else after

    record = SyntheticRun(objectives=(), indicators=(ERRORS,), series={"errors_total": errors}, verify=()).record()
    assert {point.state for point in series_of(record, ERRORS)} == {"good", state}


@pytest.mark.parametrize(("good", "before", "after"), [("== 0", 5, 5), ("<= 10", 8, 14), ("<= 1", 1, 2)])
def test_a_restart_between_two_scrapes_hides_no_increase(good: str, before: int, after: int) -> None:
    """Every scrape of m1 succeeds, so only the journal shows that its counter began at zero again."""
    indicator = Indicator(name="errors", query="errors_total", band=Band.parse(good), kind="event")
    series = {"errors_total": lambda member, at: 0 if member != "m1" else before if at < 7_300 * MS else after}
    staged = AlwaysScraped(objectives=(), indicators=(indicator,), series=series, verify=())
    points = series_of(staged.record(), indicator)
    assert [point.state for point in points if point.state != "good"] == ["unknown"]


class AlwaysScraped(SyntheticRun):
    def _silent(self, member: str, at: int) -> str:
        return ""


class BackInOneRound(SyntheticRun):
    def _silent(self, member: str, at: int) -> str:
        return "connection refused" if member == "m1" and 3 * S < at <= 7 * S else ""


@pytest.mark.parametrize(("during", "verdict"), [("hold", "pass"), ("revert", "inconclusive"), ("settle", "inconclusive")])
def test_a_doubtful_increase_belongs_to_the_time_in_which_the_member_ran(during: str, verdict: str) -> None:
    """The last scrape of the hold is at 6.9 s and the next finds m1 back, but a stopped process counted nothing."""
    stay = Objective(id="quiet", form="stay", indicator="errors", during=during)
    series = {"errors_total": lambda member, _: 1}
    run = BackInOneRound(objectives=(stay,), indicators=(ERRORS,), series=series, verify=(), every=460 * MS)
    assert judge_stay(run.record(), stay, ERRORS).verdict == verdict


class SlowInjection(SyntheticRun):
    """The injection takes a second, and m1 responds for most of it."""

    def events(self) -> list:
        return [(at + S if 3 * S < at < 4 * S else at, event) for at, event in super().events()]

    def _silent(self, member: str, at: int) -> str:
        return super()._silent(member, at) if at > 3_800 * MS else ""


@pytest.mark.parametrize(("fault", "before", "after"), [("kill", 3, 1), ("kill", 1, 1), ("kill", 1, 2), ("pause", 1, 2)])
@pytest.mark.parametrize(("elsewhere", "verdict"), [(0, "pass"), (1, "fail")])
def test_a_member_that_was_scraped_during_the_injection_counts_nothing_in_the_hold(
    fault: str, before: int, after: int, elsewhere: int, verdict: str
) -> None:
    """Only an increase on a member that ran during the hold counts."""
    stay = Objective(id="quiet", form="stay", indicator="errors", during="hold")
    series = {"errors_total": lambda member, at: ((before, after) if member == "m1" else (0, elsewhere))[at > 5 * S]}
    run = SlowInjection(objectives=(stay,), indicators=(ERRORS,), series=series, verify=(), fault=fault)
    assert judge_stay(run.record(), stay, ERRORS).verdict == verdict
