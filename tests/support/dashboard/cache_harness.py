"""Changes a history, and reads it with and without the dashboard's cache."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Literal

from msgspec import Struct

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.dashboard.cache import CachedReader
from meshkit_chaos.dashboard.live_sources import LiveSources
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources
from meshkit_chaos.history.files.marks import Mark
from meshkit_chaos.history.index import writes
from meshkit_chaos.history.index.database import Database
from meshkit_chaos.history.index.overview import DatabaseOverview
from meshkit_chaos.history.index.version import index_version
from meshkit_chaos.history.model import OverviewReader, PastInvocation, PastScenario, ResultCell, ResultQuery
from meshkit_chaos.history.opening import open_history_at
from meshkit_chaos.verdict.model import VerdictName
from tests.support.gate.gate_builders import HOUR, NOW, make_invocation, make_result, make_run

SCENARIOS = ("leader-killed", "network-cut", "disk-slow")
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
