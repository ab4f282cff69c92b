"""Selected ground-truth cases whose members cache their metrics pages, or are only assumed to."""

import math
from dataclasses import replace
from typing import Any

import pytest

from tests.support.ground_truth.truth_cases import MEMBERS, Cache, Case, Outage
from tests.support.ground_truth.truth_virtual import plan_of, run_case

CACHES = {
    "none, and a quiet page": Cache(declared=0.5),
    "none, and a busy page": Cache(declared=0.5, busy=True),
    "300 ms": Cache(declared=0.5, lasts=0.3, busy=True),
    "a timer": Cache(declared=0.5, lasts=0.5, background=True),
    "timestamps": Cache(declared=0.5, lasts=0.5, background=True, stamped=True),
}
STAY = {"stay": "ok", "during": "hold", "allowed": 0}
CONVERGE = {"converge": "ok", "within": 5}
each_cache = pytest.mark.parametrize("cache", CACHES.values(), ids=CACHES)


def judge(objective: dict[str, Any], cache: Cache, *outages: Outage, **more: Any) -> dict[str, Any]:
    """Return the finding of an objective in a run that kills one member for 8 s."""
    case = Case(
        seed=0,
        source="scrape",
        need="majority",
        counter="",
        interval=0.2,
        timeout=0.2,
        latency=0.004,
        stop_time=0,
        boot_time=0.7,
        steps=({"fault": "kill", "id": "a", "target": {"names": ["node-1"]}, "hold": 8},),
        objectives=(objective | {"id": "it"},),
        outages=outages,
        troubles=(),
        cache=cache,
    )
    case = replace(case, **more)
    return dict(run_case(case, plan_of(case)).finding("it"))


def outage(delay: float, length: float, members: tuple[str, ...] = MEMBERS) -> Outage:
    return Outage(anchor="injection", number=0, delay=delay, length=length, members=members, hangs=False)


@each_cache
@pytest.mark.parametrize("length", [0.75, 2.13])
def test_the_interval_contains_the_true_time(cache: Cache, length: float) -> None:
    """It is wider than without a cache by twice the age of the pages at most."""
    measured = judge(CONVERGE, cache, outage(0, length))["measured"]
    assert measured["lo"] <= length * 1e9 <= measured["hi"] <= measured["lo"] + 1.25e9


def test_only_timestamps_narrow_the_interval() -> None:
    """Other metrics that change prove nothing, because an exporter may cache a part of its page."""
    caches = (Cache(), Cache(declared=0.5, stamped=True), Cache(declared=0.5, busy=True), Cache(declared=0.5))
    measurements = (judge(CONVERGE, cache, outage(0, 2.13))["measured"] for cache in caches)
    assert [round((measured["hi"] - measured["lo"]) / 1e9, 1) for measured in measurements] == [0.2, 0.2, 0.7, 0.7]


@each_cache
@pytest.mark.parametrize("counter", ["progress", "throughput", "errors"])
def test_a_counter_is_judged_by_its_true_rate(cache: Cache, counter: str) -> None:
    """A repeated page is no standstill, and it does not hide a real one."""
    assert judge(STAY, cache, counter=counter)["verdict"] == "pass"
    assert judge(STAY, cache, outage(2, 4), counter=counter)["verdict"] == "fail"


def test_a_batched_increase_does_not_break_an_upper_limit() -> None:
    """Each member counts 10 in an interval, but a page shows 20 or 30 at once."""
    assert judge(STAY, CACHES["300 ms"], counter="noise")["verdict"] != "fail"
    assert judge(STAY, CACHES["none, and a busy page"], counter="noise")["verdict"] == "pass"


@pytest.mark.parametrize("delay", [1.0, 1.1, 1.2, 1.3, 1.4])
def test_a_repeated_instant_is_no_outage(delay: float) -> None:
    """Neither a blip that the default tolerates, nor a handover that pages of different ages overlap, is a failure."""
    assert judge(STAY, CACHES["a timer"], outage(delay, 0.15))["verdict"] != "fail"
    handover = (outage(0.001, delay, ("node-2",)), outage(delay + 0.02, math.inf, ("node-3",)))
    assert judge(STAY | {"tolerate": 0}, CACHES["a timer"], *handover, need="any")["verdict"] != "fail"


def test_a_long_cache_cannot_hide_an_outage() -> None:
    """The objective passes only if it tolerates what fits between two pages."""
    cache = Cache(declared=4, lasts=4)
    assert judge(STAY, cache, outage(0.2, 2))["verdict"] == "inconclusive"
    assert judge(STAY | {"tolerate": 5}, cache, outage(0.2, 2))["verdict"] == "pass"
