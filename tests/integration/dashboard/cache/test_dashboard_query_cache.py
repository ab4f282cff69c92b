"""Tests for the dashboard's one cache, and for when the server replaces it."""

import sqlite3
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

from meshkit_chaos.dashboard.cache import Cache
from tests.support.history.history_builder import open_test_history


def test_a_slow_value_is_computed_once_and_delays_no_other():
    """Pages that need the decision wait for one computation, and other pages do not wait."""
    cache, started, finish, computed = Cache(), threading.Event(), threading.Event(), []

    def decide():
        started.set()
        computed.append(finish.wait(60))
        return "open"

    with ThreadPoolExecutor(4) as pool:
        waiting = [pool.submit(cache.get, "decision", decide) for _ in range(4)]
        assert started.wait(60)
        assert cache.get("grid", lambda: "shown") == "shown"
        finish.set()
    assert ([future.result() for future in waiting], computed) == (["open"] * 4, [True])


def test_state_token_changes_only_with_the_database(tmp_path: Path) -> None:
    """The database's state token is stable across threads, and any write changes it."""
    with open_test_history(tmp_path / "history") as held:
        with ThreadPoolExecutor(8) as pool:
            words = set(pool.map(lambda _: held.database.state(), range(50)))
        assert len(words) == 1
        with closing(sqlite3.connect(tmp_path / "history" / "index.sqlite")) as other, other:
            other.execute("INSERT INTO pruned (invocation, at) VALUES ('I', 1)")
        assert held.database.state() not in words
