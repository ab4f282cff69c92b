"""Tests for the dashboard's one cache, and for when the server replaces it."""

import sqlite3
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest
from msgspec import structs

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.dashboard.answers import answer_default_branch
from meshkit_chaos.dashboard.cache import Cache
from meshkit_chaos.dashboard.live_sources import LiveSources
from tests.support.dashboard.page_reading import make_sources
from tests.support.gate.gate_builders import HOUR, NOW, make_overrides, make_policy, make_result
from tests.support.history.history_builder import open_test_history

POLICY = "version: 1\nmatch: commit\nrequirements: [{id: all, scenarios: ['*']}]\n"
OVERRIDE = """version: 1
overrides:
  - {id: o, subject: {commit: c0ffee}, scenario: leader-killed, objective: converge-one-leader, accept: {within: 9s}, reason: r,
     ticket: T-1, author: ann, approver: bo, created: "2026-11-25T%s:00Z", expires: "2026-11-%s:00Z"}
"""


def test_cache_evicts_the_least_recently_used_value():
    """A value that was used again stays."""
    cache, computed = Cache(capacity=2), []
    for key in "abacab":
        cache.get(key, lambda key=key: computed.append(key))
    assert computed == ["a", "b", "c", "b"]


def test_an_error_is_not_cached():
    """The next caller tries again."""
    cache = Cache()
    with pytest.raises(ZeroDivisionError):
        cache.get("a", lambda: 1 / 0)
    assert cache.get("a", lambda: 1) == 1


@pytest.mark.parametrize(
    ("result", "policy", "override", "before"),
    [
        pytest.param(make_result("pass", hours=35), POLICY, None, True, id="a pass goes stale"),
        pytest.param(
            structs.replace(make_result("pass"), at=NOW + HOUR + 300 * 10**9),
            POLICY,
            None,
            False,
            id="a pass is no longer in the future",
        ),
        pytest.param(make_result("pass", hours=3), POLICY + 'nightly: {cron: "0 8 * * *", grace: 1h}', None, True, id="night"),
        pytest.param(make_result("fail"), POLICY, OVERRIDE % ("07:00", "25T09:00"), True, id="an override expires"),
        pytest.param(make_result("fail"), POLICY, OVERRIDE % ("09:00", "27T09:00"), False, id="an override begins"),
    ],
)
def test_the_decision_changes_when_something_falls_due(result, policy, override, before):
    """Each case falls due in exactly one hour. The cached decision is replaced within a nanosecond of that."""
    clock = ManualClock(wall_ns=NOW + HOUR - 10**9)
    sources = make_sources(result, policy=make_policy(policy), overrides=override and make_overrides(override))
    live = LiveSources(lambda: replace(sources, clock=clock), tuple)
    first = live.current()
    assert answer_default_branch(first).decision.open == before
    clock.advance_to(clock.monotonic_ns() + 10**9 - 1)
    assert live.current() is first
    clock.advance_to(clock.monotonic_ns() + 2)
    assert answer_default_branch(live.current()).decision.open != before


def test_change_is_seen_after_watch_connection_is_lost(tmp_path: Path) -> None:
    """A new SQLite connection restarts its change counter, so the counter alone could repeat an earlier state token."""
    with open_test_history(tmp_path / "history") as held:
        before = held.database.state()
        held.database._close_watch_connection()  # as after a database error
        with closing(sqlite3.connect(tmp_path / "history" / "index.sqlite")) as other, other:
            other.execute("INSERT INTO pruned (invocation, at) VALUES ('I', 1)")
        assert held.database.state() != before
