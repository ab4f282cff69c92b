"""Tests that cached queries are never stale, and that pages do not wait for the gate's decision."""

from __future__ import annotations

import sqlite3
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from pathlib import Path

import pytest
from gate_builders import make_decision, make_history, make_result
from history_builder import START, TWO_SCENARIOS, evidence_of, make_variant, open_test_history, write_results_dir

from meshkit_chaos.clock import ManualClock
from meshkit_chaos.dashboard.cache.background_gate_evaluation import REFRESH_FACTOR, BackgroundGate
from meshkit_chaos.dashboard.cache.history_change_tracking import HistoryVersions, assume_all_changed
from meshkit_chaos.dashboard.cache.query_cache import CachedReader, VersionedCache
from meshkit_chaos.gate.decision_data_model import Decision
from meshkit_chaos.history.changed_invocation_tracking import changed_since
from meshkit_chaos.history.data_model import ResultCell, ResultQuery
from meshkit_chaos.history.result_overview_queries import DatabaseOverview
from meshkit_chaos.history.storage_url_opener import open_history_at

TIMEOUT_S = 60.0
DECISION = make_decision(make_history(make_result("pass")))


def test_ingests_and_marks_are_visible_immediately(location: str, tmp_path: Path) -> None:
    """After each change by another connection, the cached reader returns the same results as an uncached one."""
    evidence, clock, artifacts = evidence_of(TWO_SCENARIOS), ManualClock(wall_ns=START), str(tmp_path / "artifacts")
    with (
        open_history_at(location, clock, artifacts=artifacts) as writer,
        open_history_at(location, clock, artifacts=artifacts) as reading,
    ):
        plain = DatabaseOverview(reading.database)
        kept = CachedReader(plain, reading.database.state, partial(changed_since, reading.database))
        for number in range(3):
            writer.add(write_results_dir(make_variant(evidence, number * 90_000), tmp_path / f"out{number}"))
            assert_same_results(kept, plain)
            assert len(kept.newest(9)) == number + 1
        run = plain.results(ResultQuery())[0].runs[0].run
        writer.mark(run, counts=False, reason="its network was down", by="somebody")
        assert_same_results(kept, plain)
        assert sum(not one.counts for one in kept.cells([one.invocation for one in kept.newest(9)])) == 1


def cell_sort_key(cell: ResultCell) -> tuple[str, str]:
    return cell.invocation, cell.scenario


def assert_same_results(kept: CachedReader, plain: DatabaseOverview) -> None:
    for _ in range(2):  # the second pass reads from the cache
        names = [one.invocation for one in plain.newest(9)]
        assert kept.newest(9) == plain.newest(9)
        assert kept.invocation_times() == plain.invocation_times() == tuple(one.at for one in plain.invocations())
        assert kept.known() == plain.known()
        assert sorted(kept.cells(names), key=cell_sort_key) == sorted(plain.cells(names), key=cell_sort_key)
        assert kept.executables(names) == plain.executables(names)
        assert kept.results(ResultQuery(newest=1)) == plain.results(ResultQuery(newest=1))
        assert kept.results(ResultQuery(newest=1, verdicts=("pass",))) == plain.results(
            ResultQuery(newest=1, verdicts=("pass",))
        )


def test_state_token_changes_only_with_the_database(tmp_path: Path) -> None:
    """The database's state token is stable across threads, and any write changes it."""
    with open_test_history(tmp_path / "history") as held:
        with ThreadPoolExecutor(8) as pool:
            words = set(pool.map(lambda _: held.database.state(), range(50)))
        assert len(words) == 1
        with closing(sqlite3.connect(tmp_path / "history" / "index.sqlite")) as other, other:
            other.execute("INSERT INTO pruned (invocation, at) VALUES ('I', 1)")
        assert held.database.state() not in words


def test_change_is_seen_after_watch_connection_is_lost(tmp_path: Path) -> None:
    """A new SQLite connection restarts its change counter, so the counter alone could repeat an earlier state token."""
    with open_test_history(tmp_path / "history") as held:
        before = held.database.state()
        held.database._close_watch_connection()  # as after a database error
        with closing(sqlite3.connect(tmp_path / "history" / "index.sqlite")) as other, other:
            other.execute("INSERT INTO pruned (invocation, at) VALUES ('I', 1)")
        assert held.database.state() != before


def test_cache_evicts_oldest_entry_and_clears_on_change() -> None:
    """The least recently used entry is evicted, and a new database state clears the cache."""
    made: list[str] = []
    state = ["one"]
    kept = VersionedCache(HistoryVersions(lambda: state[0], assume_all_changed), capacity=2)
    for key in ("a", "b", "a", "c", "a", "b"):
        assert kept.answer(key, lambda key=key: made.append(key) or f"{key} of {state[0]}") == f"{key} of one"
    assert made == ["a", "b", "c", "b"]
    state[0] = "two"
    assert kept.answer("a", lambda: f"a of {state[0]}") == "a of two"


def test_errors_are_not_cached() -> None:
    """An error is raised to the caller, and the next call runs the query again."""
    kept = VersionedCache(HistoryVersions(lambda: "", assume_all_changed), capacity=2)

    def fails() -> str:
        raise OSError("gone")

    with pytest.raises(OSError, match="gone"):
        kept.answer("a", fails)
    assert kept.answer("a", lambda: "there") == "there"


def test_page_does_not_wait_for_slow_decision() -> None:
    """There is no decision until the slow one finishes. It is then returned, and was computed only once."""
    may, begun, clock = threading.Event(), [], ManualClock()

    def slow() -> Decision:
        begun.append(1)
        assert may.wait(TIMEOUT_S)
        clock.advance_to(10**9)
        return DECISION

    hasty = BackgroundGate(lambda: "", clock, wait_s=0.001)
    assert hasty.answer("", slow).decision is None
    assert not hasty.answer("", slow).current
    may.set()
    while not (told := hasty.answer("", slow)).current:
        assert told.decision is None
    assert told.decision is DECISION
    assert begun == [1]


def test_outdated_decision_is_not_marked_current() -> None:
    """After a change, or with different overrides, the old decision is marked as outdated until a new one is ready."""
    state, blocked = ["one"], threading.Event()
    beside = BackgroundGate(lambda: state[0], ManualClock(), wait_s=TIMEOUT_S)
    assert beside.answer("", lambda: DECISION).current
    beside = BackgroundGate(lambda: state[0], ManualClock(), wait_s=0.2)
    assert beside.answer("", lambda: DECISION).current
    state[0] = "two"

    def waits() -> Decision | None:
        blocked.wait(TIMEOUT_S)
        return None

    answer = beside.answer("", waits)
    assert (answer.decision, answer.current) == (DECISION, False)
    blocked.set()
    patient = BackgroundGate(lambda: state[0], ManualClock(), wait_s=TIMEOUT_S)
    assert patient.answer("mine", lambda: DECISION).decision is DECISION
    assert patient.answer("other", lambda: None).decision is None


def test_old_decision_is_recomputed() -> None:
    """A decision expires after a multiple of the time that it took to compute, because evidence goes stale with time alone."""
    clock, made = ManualClock(), []

    def decide() -> Decision:
        made.append(1)
        clock.advance_to(clock.monotonic_ns() + 10**9)
        return DECISION

    beside = BackgroundGate(lambda: "", clock, wait_s=TIMEOUT_S)
    for _ in range(3):
        beside.answer("", decide)
    assert len(made) == 1
    clock.advance_to(clock.monotonic_ns() + REFRESH_FACTOR * 10**9)
    beside.answer("", decide)
    assert len(made) == 2


def test_decision_error_is_raised_and_retried() -> None:
    """An unreadable history raises an error that no page hides, and the next request tries again."""
    beside = BackgroundGate(lambda: "", ManualClock(), wait_s=TIMEOUT_S)

    def breaks() -> Decision:
        raise OSError("gone")

    with pytest.raises(OSError, match="gone"):
        beside.answer("", breaks)
    assert beside.answer("", lambda: DECISION).decision is DECISION


def test_decision_from_hours_ago_is_not_current() -> None:
    """A decision that is hours old is marked as outdated, because its evidence may have gone stale."""
    clock, blocked = ManualClock(), threading.Event()
    beside = BackgroundGate(lambda: "", clock, wait_s=0.05)
    while not beside.answer("", lambda: DECISION).current:
        pass
    clock.advance_to(10 * 3600 * 10**9)

    def waits() -> Decision:
        blocked.wait(TIMEOUT_S)
        return DECISION

    answer = beside.answer("", waits)
    assert (answer.decision, answer.current) == (DECISION, False)
    blocked.set()


def test_late_decision_error_reaches_next_caller() -> None:
    """An error that occurs after the wait has ended goes to the next caller.

    Otherwise pages would show the gate as deciding forever.
    """
    clock, may = ManualClock(), threading.Event()
    beside = BackgroundGate(lambda: "", clock, wait_s=0.01)

    def breaks() -> Decision:
        assert may.wait(TIMEOUT_S)
        clock.advance_to(clock.monotonic_ns() + 10**9)
        raise OSError("gone")

    assert not beside.answer("", breaks).current
    may.set()
    with pytest.raises(OSError, match="gone"):
        any(beside.answer("", breaks).current for _ in range(1000))
