"""Tests that ``shrink`` tells the ways apart in which one objective can fail."""

from itertools import combinations
from types import SimpleNamespace

from msgspec import UNSET

from meshkit_chaos.run.searches.shrink_attempts import kinds_of_failure
from meshkit_chaos.verdict.model import Finding, HistoryFacts


def kinds(verdict="pass", anomaly="", *checks, of="it"):
    facts = HistoryFacts(operations=2, acknowledged=2, anomalies={anomaly: 1}, lost_for=None, may_lose=0, witness=())
    own = Finding(about="objective", id="it", verdict=verdict, sentence="", history=facts if anomaly else UNSET)
    others = (Finding(about="outcome", id=name, verdict="fail", sentence="") for name in checks)
    return kinds_of_failure(SimpleNamespace(findings=(own, *others), verdict="fail"), of)


def test_each_way_of_failing_is_its_own_kind():
    """A miss and two anomalies have nothing in common, and another failed check is no failure of the objective."""
    ways = [kinds("fail"), kinds("fail", "lost"), kinds("fail", "stale")]
    assert all(ways)
    assert not any(first & second for first, second in combinations(ways, 2))
    assert not kinds("pass", "", "start-failed-a")


def test_the_kind_does_not_depend_on_the_member_or_on_further_failures():
    """A smaller scenario may hit another member."""
    crashes = [kinds("pass", "", check, of="member.crashed") for check in ("member-died-a", "member-died-b", "start-failed-a")]
    assert crashes[0] == crashes[1] != crashes[2] == frozenset()
    assert kinds("fail", "lost", "start-failed-a") == kinds("fail", "lost")
