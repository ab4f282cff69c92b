"""A query that combines probes must check the same rounds for completeness as it reads."""

from __future__ import annotations

import pytest

from meshkit_chaos.indicators import IndicatorPoint, IndicatorTracker, JournalFacts
from meshkit_chaos.promql import make_labels
from meshkit_chaos.promql.series_and_storage_types import STALE, Series
from meshkit_chaos.run_journal.sample_data_types import Round, Samples
from meshkit_chaos.slo import Band, Duration, Indicator, Probe
from meshkit_chaos.slo.probe import TcpCheck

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
