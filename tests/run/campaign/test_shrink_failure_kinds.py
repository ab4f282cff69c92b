"""Tests that ``shrink`` tells the ways apart in which one objective can fail."""

from itertools import combinations
from types import SimpleNamespace

from msgspec import UNSET

from meshkit_chaos.run.searches.shrink_attempts import kinds_of_failure
from meshkit_chaos.verdict.model import Finding, HistoryFacts


def kinds(verdict="pass", anomaly="", *checks):
    facts = HistoryFacts(operations=2, acknowledged=2, anomalies={anomaly: 1}, lost_for=None, may_lose=0, witness=())
    own = Finding(about="objective", id="it", verdict=verdict, sentence="", history=facts if anomaly else UNSET)
    others = (Finding(about="outcome", id=name, verdict="fail", sentence="") for name in checks)
    return kinds_of_failure(SimpleNamespace(findings=(own, *others), verdict="fail"), "it")


def test_each_way_of_failing_is_its_own_kind():
    """A miss, two anomalies, a failed start and another failed check have nothing in common."""
    ways = [
        kinds("fail"),
        kinds("fail", "lost"),
        kinds("fail", "stale"),
        kinds("pass", "", "start-failed-a"),
        kinds("pass", "", "verify-x"),
        kinds("pass", "", "member-died-a"),
    ]
    assert all(ways)
    assert not any(first & second for first, second in combinations(ways, 2))
    assert not kinds("pass")


def test_the_kind_does_not_depend_on_the_member_or_on_further_failures():
    """A smaller scenario may hit another member."""
    assert kinds("pass", "", "start-failed-a") == kinds("pass", "", "start-failed-b")
    assert kinds("fail", "lost", "start-failed-a") == kinds("fail", "lost")
