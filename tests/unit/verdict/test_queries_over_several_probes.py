"""A query that combines probes must not mistake missing or outdated results for a state of the system."""

from collections.abc import Callable

import pytest

from meshkit_chaos.slo import Band, Duration, Indicator, Probe
from meshkit_chaos.slo.probe import TcpCheck
from meshkit_chaos.slo.promql import make_labels
from meshkit_chaos.slo.promql.storage import STALE, Series
from meshkit_chaos.verdict.indicators import IndicatorPoint, IndicatorTracker, JournalFacts
from meshkit_chaos.verdict.journal.samples import Round, Samples

MS = 10**6
PROBES = {name: Probe(name=name, check=TcpCheck(address="m:1"), timeout=Duration(100 * MS)) for name in ("slow", "fast")}


def evaluate(good: str, fast: dict[int, float | None], *, slow_end: int = 1500) -> IndicatorPoint:
    """Sum both probes in a round that was due at 1000 ms. ``fast`` has the other probe's results by time; None is a stall."""
    slow = Round(source="slow", tick=1000 * MS, start=1000 * MS, end=slow_end * MS)
    rounds = tuple(
        Round(source="fast", tick=at * MS, start=at * MS, end=(at + 10) * MS, failed={"m": "stalled"} if value is None else {})
        for at, value in fast.items()
    )
    series = tuple(
        Series(
            make_labels("probe_success", {"probe": name, "member": "m"}),
            tuple(at * MS for at in values),
            tuple(STALE if value is None else value for value in values.values()),
        )
        for name, values in (("slow", {1000: 1}), ("fast", fast))
    )
    samples = Samples(rounds={"slow": (slow,), "fast": rounds}, series={"probe_success": series})
    indicator = Indicator(name="both", query="sum(probe_success)", band=Band.parse(good), source="slow")
    return IndicatorTracker(indicator, PROBES).at(samples, slow, JournalFacts(()))


@pytest.mark.parametrize("good", ["== 2", "<= 1"])
@pytest.mark.parametrize("earlier", [{}, {800: 1, 1000: None}, {900: None}, {100: 1}], ids=["none", "same", "before", "old"])
def test_a_later_round_does_not_replace_a_missing_one(good: str, earlier: dict) -> None:
    """The missing result would otherwise count as zero, which could both invent an outage and hide a second leader."""
    assert evaluate(good, earlier | {1200: 1, 1400: 1}).state == "unknown"


@pytest.mark.parametrize("later", [1, 0, None])
def test_later_rounds_do_not_affect_a_slow_one(later: float | None) -> None:
    """The result is dated to the oldest sample that it uses."""
    point = evaluate("== 2", {900: 1, 2900: later}, slow_end=3000)
    assert (point.state, point.start) == ("good", 900 * MS)


def states_of(query: str, good: str, every_ms: int, truth: Callable[[str, int], bool]) -> set[str]:
    """Return a query's states over 30 s. The probe ``a`` runs every 500 ms, and ``b`` every ``every_ms``."""
    probes, rounds, series = {}, {}, []
    for name, every, took in (("a", 500, 5), ("b", every_ms, 10)):
        ticks = tuple(range(0, 30_000 * MS, every * MS))
        probes[name] = Probe(name=name, check=TcpCheck(address="m:1"), every=Duration(every * MS), timeout=Duration(100 * MS))
        rounds[name] = tuple(Round(source=name, tick=at, start=at, end=at + took * MS) for at in ticks)
        labels = make_labels("probe_success", {"probe": name, "member": "m"})
        series.append(Series(labels, ticks, tuple(float(truth(name, at // MS)) for at in ticks)))
    samples = Samples(rounds=rounds, series={"probe_success": tuple(series)})
    query = query.format_map({name: f'sum(probe_success{{probe="{name}"}})' for name in probes})
    tracker = IndicatorTracker(Indicator(name="both", query=query, band=Band.parse(good), source="a"), probes)
    return {tracker.at(samples, one, JournalFacts(())).state for one in rounds["a"]} - {"unknown"}


@pytest.mark.parametrize("every_ms", [200, 500, 700, 5000])
@pytest.mark.parametrize("outage", [range(6450, 18_450), range(5100, 8000), range(9900, 20_100)], ids=str)
def test_results_from_different_times_invent_no_state(every_ms: int, outage: range) -> None:
    """Two probes that always agree never differ, and a handover never shows two holders or none."""
    assert states_of("{a} - {b}", "== 0", every_ms, lambda _, at: at not in outage) == {"good"}
    for query, state in (("{a} + {b}", "good"), ("{a} * {b}", "bad")):
        assert states_of(query, "== 1", every_ms, lambda name, at: (at in outage) == (name == "a")) == {state}


@pytest.mark.parametrize("every_ms", [200, 500, 700, 5000])
@pytest.mark.parametrize("failing", ["a", "b"])
def test_a_real_difference_is_bad(every_ms: int, failing: str) -> None:
    """Only one of the probes fails."""
    assert states_of("{a} - {b}", "== 0", every_ms, lambda name, at: name != failing or at < 9000) == {"good", "bad"}
