"""Measure the time and size of each kind of dashboard page over a large history.

``python bench/dashboard.py [--runs 20000] [--scenarios 250] [--postgres] [--folder DIR]`` writes a synthetic history directly
into SQLite or a real PostgreSQL (Debian's postgresql). With ``--folder``, the history is kept and reused. The script then
renders many pages of each kind in this process. ``anew`` is with empty caches, as after a start. ``ingest`` imports one more
invocation of all scenarios before each page.
"""

from __future__ import annotations

import argparse
import contextlib
import gc
import gzip
import random
import sqlite3
import statistics
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import islice, pairwise
from pathlib import Path
from typing import Any

from repeated_imports import RepeatedImports
from synthetic_history import TABLES, Rows, SyntheticHistory

TESTS = Path(__file__).parents[1] / "tests"
sys.path[:0] = [str(TESTS / room) for room in ("history",)]

from postgres_server import run_postgres  # noqa: E402  # the tests' folders come first

from meshkit_chaos.clock import ManualClock, SystemClock  # noqa: E402  # as above
from meshkit_chaos.dashboard.cache.background_gate_evaluation import BackgroundGate  # noqa: E402  # as above
from meshkit_chaos.dashboard.cache.query_cache import CachedReader  # noqa: E402  # as above
from meshkit_chaos.dashboard.data_sources import DashboardSettings, DataSources  # noqa: E402  # as above
from meshkit_chaos.dashboard.monitoring.metrics_and_badge_provider import StatusFeeds  # noqa: E402  # as above
from meshkit_chaos.dashboard.page_router import Site  # noqa: E402  # as above
from meshkit_chaos.dashboard.server.json_api_endpoints import ENDPOINTS, Api, call_endpoint  # noqa: E402  # as above
from meshkit_chaos.dashboard.server.startup import GC_THRESHOLDS  # noqa: E402  # the tests' folders come first
from meshkit_chaos.dashboard.server.thread_safe_evidence_reads import preload_msgspec_types  # noqa: E402  # as above
from meshkit_chaos.dashboard.shared import page_url_paths  # noqa: E402  # as above
from meshkit_chaos.gate.policy_loader import load_policy  # noqa: E402  # as above
from meshkit_chaos.history.changed_invocation_tracking import changed_since  # noqa: E402  # as above
from meshkit_chaos.history.database import Database, open_postgres, open_sqlite  # noqa: E402  # as above
from meshkit_chaos.history.result_overview_queries import DatabaseOverview  # noqa: E402  # as above
from meshkit_chaos.json_codec import encode  # noqa: E402  # as above

POLICY = b"""version: 1
match: commit
requirements:
  - {id: all, scenarios: ["*"], regression: on}
regression: {false_alarms: 5%, baseline: {subject: {branch: main}, releases_by: version}, until_baseline: absolute-only}
nightly: {cron: "13 22 * * *", subject: {branch: main}, grace: 4h}
"""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--runs", type=int, default=20_000)
    parser.add_argument("--scenarios", type=int, default=250)
    parser.add_argument("--postgres", action="store_true")
    parser.add_argument("--folder", type=Path, help="keep the history here, or take the one that is there (SQLite only)")
    parser.add_argument("--pages", type=int, default=40, help="so many different pages of each kind")
    options = parser.parse_args()
    preload_msgspec_types()
    gc.set_threshold(*GC_THRESHOLDS)  # as the server does
    many = SyntheticHistory(options.runs, scenarios=options.scenarios)
    with tempfile.TemporaryDirectory() as scratch:
        folder = options.folder or Path(scratch)
        with filled_database(many, folder, postgres=options.postgres) as database:
            print_page_times(database, many, count=options.pages)


@contextlib.contextmanager
def filled_database(many: SyntheticHistory, folder: Path, *, postgres: bool) -> Iterator[Database]:
    """Provide the history in a database. PostgreSQL runs until the context ends."""
    with contextlib.ExitStack() as stack:
        if postgres:
            where = stack.enter_context(run_postgres())
            database, known = open_postgres(where), False
        else:
            folder.mkdir(parents=True, exist_ok=True)
            known = (folder / "index.sqlite").exists()
            database = open_sqlite(folder / "index.sqlite")
        stack.callback(database.close)
        began = time.perf_counter()
        if not known:
            (into_postgres if postgres else into_sqlite)(database, many)
        runs = many.nights * 3 * len(many.names)
        name = "PostgreSQL" if postgres else "SQLite"
        print(f"about {runs} runs of {len(many.names)} scenarios in {name}, there after {time.perf_counter() - began:.0f} s")
        yield database


def into_sqlite(database: Database, many: SyntheticHistory) -> None:
    path = database.name.removeprefix("sqlite:///")
    with contextlib.closing(sqlite3.connect(path, isolation_level=None)) as connection:
        connection.execute("PRAGMA synchronous = OFF")
        for nights in _batches(many, 20):
            connection.execute("BEGIN")
            for table, rows in _together(nights):
                columns = TABLES[table].split()
                names = ",".join(f'"{one}"' for one in columns)
                connection.executemany(
                    f"INSERT INTO {table} ({names}) VALUES ({','.join('?' * len(columns))})", rows
                )  # names are ours
            connection.execute("COMMIT")
        connection.execute("PRAGMA wal_checkpoint(TRUNCATE)")


def into_postgres(database: Database, many: SyntheticHistory) -> None:
    for nights in _batches(many, 20):
        with database.writing() as connection:
            cursor = connection.connection.cursor()
            for table, rows in _together(nights):
                names = ",".join(f'"{one}"' for one in TABLES[table].split())
                with cursor.copy(f"COPY {table} ({names}) FROM STDIN") as copy:  # type: ignore[attr-defined]  # psycopg's own
                    for row in rows:
                        copy.write_row(row)
    with database.writing() as connection:
        connection.exec_driver_sql("SELECT setval(pg_get_serial_sequence('results', 'result'), max(result)) FROM results")
        connection.exec_driver_sql("ANALYZE")


def _batches(many: SyntheticHistory, size: int) -> Iterator[list[Rows]]:
    nights, done = iter(many), 0
    while found := list(islice(nights, size)):
        yield found
        done += len(found)
        print(f"\r{done} of {many.nights} nights", end="", file=sys.stderr)
    print(file=sys.stderr)


def _together(nights: Iterable[Rows]) -> Iterator[tuple[str, list[tuple[Any, ...]]]]:
    held = list(nights)
    for table in TABLES:
        yield table, [row for one in held for row in one[table]]


def build_data_sources(database: Database, many: SyntheticHistory, *, remember: bool = True) -> DataSources:
    clock = ManualClock(wall_ns=many.now)
    policy = load_policy(POLICY, path="chaos-gate.yaml").value
    assert policy is not None
    settings = DashboardSettings(project="mesh", policy=policy, compare="https://forge.example/c/{last}...{first}", served=True)
    plain = DatabaseOverview(database)
    reader = CachedReader(plain, database.state, partial(changed_since, database)) if remember else plain
    gate = BackgroundGate(database.state, SystemClock())
    return DataSources(reader=reader, settings=settings, clock=clock, gate=gate, daily_totals=plain.daily_totals)


Made = Callable[[], bytes | None]


def requests_by_kind(sources: DataSources, many: SyntheticHistory, *, count: int) -> dict[str, list[Made]]:
    """Return the pages to request for each kind of page."""
    site, feeds = Site(sources), StatusFeeds(sources)
    api, chance = Api(sources.reader, feeds, sources.evidence), random.Random(7)
    scenarios = chance.sample(many.names, min(count, len(many.names)))
    nights = [chance.randrange(many.nights) for _ in range(count)]
    invocations = [f"01J{night:019d}{chance.randrange(3):04d}" for night in nights]
    runs = [f"01J{night:015d}{chance.randrange(len(many.names)):06d}{chance.randrange(3):02d}" for night in nights]
    ats = [sources.reader.invocation(one)[0].at for one in invocations]

    def page(path: str, **asked: str) -> Made:
        return lambda: _bytes(site.page(path, asked))

    def endpoint(number: int, **asked: str) -> Made:
        return lambda: encode(call_endpoint(api, ENDPOINTS[number], asked))

    overviews = (
        page_url_paths.READINESS,
        page_url_paths.GRID,
        page_url_paths.COVERAGE,
        page_url_paths.COMPARE,
        page_url_paths.GATE,
        page_url_paths.BINARIES,
        page_url_paths.DELIVERIES,
    )
    return {
        **{path: [page(path)] * count for path in overviews},
        "scenario/…": [page(page_url_paths.scenario_page(one)) for one in scenarios],
        "invocation/…": [page(page_url_paths.invocation_page(one)) for one in invocations],
        "run/… (from the index)": [page(page_url_paths.run_page(one)) for one in runs],
        "compare.html?before=&after=": [
            page(page_url_paths.COMPARE, before=one, after=other) for one, other in pairwise(invocations)
        ],
        "/metrics": [lambda: feeds.metrics().encode()] * count,
        "/badge/release.svg": [lambda: _bytes(feeds.render_badge_at("release.svg"))] * count,
        "/badge/module/….svg": [lambda: _bytes(feeds.render_badge_at("module/gossip-core.svg"))] * count,
        "/badge/scenario/….svg": [lambda one=one: _bytes(feeds.render_badge_at(f"scenario/{one}.svg")) for one in scenarios],
        "/api/v1/scenarios": [endpoint(0)] * count,
        "/api/v1/invocations": [endpoint(1, before=str(at)) for at in ats],
        "/api/v1/invocations/…": [endpoint(2, invocation=one) for one in invocations],
        "/api/v1/results": [endpoint(3, scenario=one) for one in scenarios],
    }


def _bytes(text: str | None) -> bytes | None:
    return None if text is None else text.encode()


def print_page_times(database: Database, many: SyntheticHistory, *, count: int) -> None:
    first = print_cold_times(build_data_sources(database, many, remember=False), many)
    after = time_after_imports(build_data_sources(database, many), database, many, count=count)
    names = " ".join(f"{one:>8}" for one in ("cpu p95", "p50 ms", "p95 ms", "max ms"))
    print(f"{'page':<30} {'anew ms':>8} {'ingest cpu p95':>14} {'p50 ms':>8} {'p95 ms':>8} {names} {'kB':>7}  gzip kB")
    sources = build_data_sources(database, many)
    began = time.perf_counter()
    while not sources.decision_snapshot().current:  # it waits by itself
        pass
    print(f"the gate decided in {time.perf_counter() - began:.1f} s, beside the pages")
    for kind, several in requests_by_kind(sources, many, count=count).items():
        several[0]()  # templates are read once
        took, used, sizes, packed = [], [], [], []
        for number, make in enumerate(several):
            began, began_cpu = time.perf_counter(), time.thread_time()
            with sources.gate.traffic.page():
                body = make()
            took.append((time.perf_counter() - began) * 1000)
            used.append((time.thread_time() - began_cpu) * 1000)
            sizes.append(len(body or b""))
            if number < 3:
                packed.append(len(gzip.compress(body or b"", 6)))
        p95, cpu = percentile_95(took), percentile_95(used)
        told = f"{first[kind]:.1f}" if kind in first else "-"
        print(
            f"{kind:<30} {told:>8} {after[kind]} {cpu:8.1f} {statistics.median(took):8.1f} {p95:8.1f} {max(took):8.1f} "
            f"{max(sizes) / 1000:7.1f} {max(packed) / 1000:8.1f}"
        )


def percentile_95(times: list[float]) -> float:
    return sorted(times)[min(len(times) - 1, round(0.95 * len(times)))]


def time_after_imports(sources: DataSources, database: Database, many: SyntheticHistory, *, count: int) -> dict[str, str]:
    """Return the ms per page after one more import each (CPU p95, wall p50 and p95), while the gate is evaluated."""
    took: dict[str, list[float]] = {}
    used: dict[str, list[float]] = {}
    for kind, several in requests_by_kind(sources, many, count=count).items():
        ingests = RepeatedImports(database)
        several[0]()
        for make in several:
            ingests.import_one()
            began, began_cpu = time.perf_counter(), time.thread_time()
            with sources.gate.traffic.page():
                make()
            took.setdefault(kind, []).append((time.perf_counter() - began) * 1000)
            used.setdefault(kind, []).append((time.thread_time() - began_cpu) * 1000)
        ingests.undo()
    while not sources.decision_snapshot().current:  # else it would go on deciding beside what is measured next
        pass
    return {
        kind: f"{percentile_95(used[kind]):14.1f} {statistics.median(took[kind]):8.1f} {percentile_95(took[kind]):8.1f}"
        for kind in took
    }


def print_cold_times(sources: DataSources, many: SyntheticHistory) -> dict[str, float]:
    """Print the ms for the first page of each kind, except pages that wait for the gate."""
    first = {}
    for kind, several in requests_by_kind(sources, many, count=2).items():
        if kind not in (page_url_paths.GATE, "/metrics"):
            began = time.perf_counter()
            several[-1]()
            first[kind] = (time.perf_counter() - began) * 1000
    while not sources.decision_snapshot().current:  # else it would go on deciding beside what is measured next
        pass
    return first


if __name__ == "__main__":
    main()
