"""Tests that cached pages equal uncached pages after any ingest, change or prune."""

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Literal

import pytest
from gate_builders import HOUR, NOW, make_invocation, make_policy, make_result, make_run
from history_builder import open_test_history
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import Struct, structs
from postgres_server import run_postgres

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.dashboard.cache import CachedReader
from meshkit_chaos.dashboard.live_sources import LiveSources
from meshkit_chaos.dashboard.monitoring.feeds import StatusFeeds
from meshkit_chaos.dashboard.router import PAGES, Site
from meshkit_chaos.dashboard.server.api import ENDPOINTS, Api, call_endpoint
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources
from meshkit_chaos.history.files.marks import Mark
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.history.index import writes
from meshkit_chaos.history.index.database import Database
from meshkit_chaos.history.index.overview import DatabaseOverview
from meshkit_chaos.history.index.version import index_version
from meshkit_chaos.history.model import OverviewReader, PastInvocation, PastScenario, ResultCell, ResultQuery
from meshkit_chaos.history.opening import open_history_at
from meshkit_chaos.verdict.model import VerdictName
from thoroughness import examples, thorough

SCENARIOS = ("leader-killed", "network-cut", "disk-slow")
POLICY = b"""version: 1
match: commit
requirements:
  - {id: all, scenarios: ["*"], regression: on}
regression: {false_alarms: 5%, baseline: {subject: {branch: main}, releases_by: version}, until_baseline: absolute-only}
"""
QUERIES = (
    ResultQuery(newest=1),
    ResultQuery(newest=1, invalidated=True),
    ResultQuery(newest=1, verdicts=("pass",)),
    ResultQuery(newest=2, verdicts=("pass", "fail"), environment_class="lab-1"),
    ResultQuery(newest=3, subject={"branch": "main"}, before=NOW - HOUR),
)


class HistoryChange(Struct, frozen=True):
    """One change to the history, applied to invocation number ``which``. A higher number is an older invocation.

    ``verdicts`` has one entry per scenario, in order. None means that the scenario has no result.
    """

    what: Literal["ingest", "prune", "mark", "unmark", "deliver"]
    which: int
    verdicts: tuple[VerdictName | None, ...] = ()
    branch: str = "main"
    runs: int = 1


VERDICTS = st.sampled_from(("pass", "fail", "inconclusive", "not-run", None))
HISTORY_CHANGES = st.builds(
    HistoryChange,
    st.sampled_from(("ingest", "ingest", "ingest", "prune", "mark", "unmark", "deliver")),
    st.integers(0, 9),
    st.tuples(VERDICTS, VERDICTS, VERDICTS),
    st.sampled_from(("main", "release-1")),
    st.integers(1, 2),
)


def build_ingested_invocation(act: HistoryChange) -> tuple[PastInvocation, list[PastScenario]]:
    """Return the invocation and results that a change ingests.

    The same number always has the same start time, which models an invocation that continues or is evaluated again.
    """
    subject = {"commit": f"c{act.which}", "branch": act.branch, "version": f"1.{act.which // 3}"}
    results = [
        make_result(
            verdict,
            hours=act.which * 7 + 2,
            scenario=scenario,
            invocation=f"I{act.which}",
            subject=subject,
            modules=(scenario.partition("-")[0],),
            environment_class=f"lab-{act.which % 2}",
            runs=tuple(make_run(verdict, number, prefix=f"R{act.which}{scenario}") for number in range(act.runs)),
        )
        for scenario, verdict in zip(SCENARIOS, act.verdicts, strict=True)
        if verdict is not None
    ]
    nothing = make_result("not-run", hours=act.which * 7 + 2, invocation=f"I{act.which}", subject=subject, runs=())
    return make_invocation(results or [nothing], *SCENARIOS), results


class CacheHarness:
    """A writer and a reader with separate connections. ``kept`` reads through the cache and ``plain`` bypasses it."""

    def __init__(self, writer: Database, reading: Database) -> None:
        self.writer, self.reading, self._marks = writer, reading, 0
        self.plain = DatabaseOverview(reading)
        shown = {"settings": DashboardSettings(project="mesh"), "clock": ManualClock(wall_ns=NOW)}
        self._live = LiveSources(lambda: DataSources(reader=CachedReader(self.plain), **shown), partial(index_version, reading))

    @property
    def kept(self) -> OverviewReader:
        return self._live.current().reader

    def do(self, act: HistoryChange) -> None:
        with self.writer.writing() as connection:
            if act.what == "ingest":
                writes.put_invocation(connection, *build_ingested_invocation(act), bundle="b")
            elif act.what == "prune":
                writes.delete_invocation(connection, f"I{act.which}")
            elif act.what == "deliver":
                connection.exec_driver_sql("INSERT INTO rates VALUES ('b', '', 1, 1) ON CONFLICT (bucket) DO NOTHING")
            else:
                self._marks += 1
                run, counts = f"R{act.which}{SCENARIOS[0]}0", act.what == "unmark"
                mark = Mark(mark=f"M{self._marks:09}", run=run, at=NOW + self._marks, reason="r", by="b", counts=counts)
                writes.put_mark(connection, mark)


@contextmanager
def open_cache_harness(location: str, folder: Path) -> Iterator[CacheHarness]:
    clock = ManualClock(wall_ns=NOW)
    with (
        open_history_at(location, clock, artifacts=str(folder / "a")) as writer,
        open_history_at(location, clock, artifacts=str(folder / "a")) as reading,
    ):
        yield CacheHarness(writer.database, reading.database)


def run_cacheable_queries(reader: OverviewReader) -> dict[str, Any]:
    """Return the result of every query that the cache stores."""
    names = [f"I{number}" for number in range(10)]
    return {
        "known": reader.known(),
        "newest": (reader.newest(3), reader.newest(2, before=NOW - 20 * HOUR)),
        "instants": reader.invocation_times(),
        "cells": sorted(reader.cells(names), key=cell_sort_key),
        "built": reader.executables(names),
        "results": [reader.results(ask) for ask in QUERIES],
        "heads": [reader.results_without_runs(name) for name in names],
        "invocation": [reader.invocation(name) for name in names],
    }


def cell_sort_key(cell: ResultCell) -> tuple[str, str]:
    return cell.invocation, cell.scenario


def render_pages_and_feeds(reader: OverviewReader) -> dict[str, object]:
    """Render every overview page, one scenario page, the metrics, the badges and an API response."""
    sources = DataSources(
        reader=reader,
        settings=DashboardSettings(project="mesh", policy=make_policy(POLICY), served=True),
        clock=ManualClock(wall_ns=NOW),
    )
    site, feeds = Site(sources), StatusFeeds(sources)
    api = Api(sources)
    one = f"scenario/{SCENARIOS[0]}.html"
    return {
        **{path: site.page(path) for path in (*PAGES, one)},
        "metrics": feeds.metrics(),
        "badges": dict(feeds.render_all_badges()),
        "scenarios": call_endpoint(api, ENDPOINTS[0], {}),
    }


@pytest.mark.slow
@settings(max_examples=examples(12), deadline=None)
@given(st.lists(HISTORY_CHANGES, min_size=1, max_size=12))
def test_cache_matches_database_after_any_change(acts: list[HistoryChange]) -> None:
    """Cached results equal the database's after late or extended invocations, other branches, prunes and marks, alone or
    batched.
    """
    check_cache_after_changes(acts)


def check_cache_after_changes(acts: list[HistoryChange]) -> None:
    """Apply the changes, comparing cached and uncached queries along the way and pages at the end."""
    with tempfile.TemporaryDirectory() as folder:
        with open_test_history(Path(folder) / "h"):
            pass
        with open_cache_harness(str(Path(folder) / "h"), Path(folder)) as held:
            for number, act in enumerate(acts):
                held.do(act)
                if number % 3 != 1:  # sometimes no query runs between two changes
                    assert run_cacheable_queries(held.kept) == run_cacheable_queries(held.plain)
            assert render_pages_and_feeds(held.kept) == render_pages_and_feeds(held.plain)


CHANGE_SEQUENCE = (
    HistoryChange("ingest", 4, ("pass", "pass", "fail")),
    HistoryChange("ingest", 2, ("pass", None, "pass")),
    HistoryChange("deliver", 0),
    HistoryChange("ingest", 7, ("fail", "pass", "pass")),
    HistoryChange("ingest", 1, ("pass", "pass", "pass"), "release-1"),
    HistoryChange("ingest", 2, ("fail", "pass", "pass"), runs=2),
    HistoryChange("mark", 2),
    HistoryChange("unmark", 2),
    HistoryChange("prune", 1),
    HistoryChange("prune", 9),
    HistoryChange("ingest", 0, (None, "fail", None)),
    HistoryChange("prune", 4),
    HistoryChange("ingest", 1, ("not-run", "pass", "pass")),
)


@pytest.mark.slow
def test_cached_pages_follow_changes_in_either_database(location: str, tmp_path: Path) -> None:
    """Cached pages stay correct through a fixed sequence of ingests, marks and prunes.

    The sequence covers new, late, extended and re-ingested invocations, another branch, a withdrawn mark, and pruning an
    unknown invocation. Pages are slow to render, so they are compared after each change only in `make nightly`, and otherwise
    at the end.
    """
    with open_cache_harness(location, tmp_path) as held:
        for act in CHANGE_SEQUENCE:
            held.do(act)
            assert run_cacheable_queries(held.kept) == run_cacheable_queries(held.plain), act
            if thorough() or act is CHANGE_SEQUENCE[-1]:
                assert render_pages_and_feeds(held.kept) == render_pages_and_feeds(held.plain), act


def test_results_without_runs_keep_announced_order(location: str, tmp_path: Path) -> None:
    """The database and the in-memory history return results in announced order, and none for an unknown invocation."""
    with open_cache_harness(location, tmp_path) as held:
        held.do(CHANGE_SEQUENCE[0])
        past, results = build_ingested_invocation(CHANGE_SEQUENCE[0])
        expected = tuple(structs.replace(one, runs=()) for one in results)
        assert held.plain.results_without_runs("I4") == MemoryHistory([past], results).results_without_runs("I4") == expected
        assert held.plain.results_without_runs("I5") == MemoryHistory().results_without_runs("I5") == ()


@pytest.mark.slow
def test_out_of_order_commit_is_not_missed(tmp_path: Path) -> None:
    """PostgreSQL transactions may commit in a different order than they began. Each is shown once it is visible."""
    with run_postgres() as url, open_cache_harness(url, tmp_path) as held:
        with held.writer.writing() as slow:
            writes.put_invocation(slow, *build_ingested_invocation(CHANGE_SEQUENCE[0]), bundle="b")
            held.do(CHANGE_SEQUENCE[1])
            assert run_cacheable_queries(held.kept) == run_cacheable_queries(held.plain)
        assert run_cacheable_queries(held.kept) == run_cacheable_queries(held.plain)
        assert len(held.kept.newest(3)) == 2


@pytest.mark.slow
def test_writes_to_other_tables_keep_the_cache_in_postgresql(tmp_path: Path) -> None:
    """Other applications on the same server must not make the gate decide again and again."""
    with run_postgres() as url, open_cache_harness(url, tmp_path) as held:
        before = held.kept
        held.do(HistoryChange("deliver", 0))
        assert held.kept is before
