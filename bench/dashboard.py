"""Measure the time and size of each kind of dashboard page over a large history.

``python bench/dashboard.py [--runs 20000] [--scenarios 250] [--postgres] [--folder DIR]`` writes a synthetic history directly
into SQLite or a real PostgreSQL (Debian's postgresql). With ``--folder``, the history is kept and reused. The script then
renders many pages of each kind in this process. ``anew`` is with an empty cache, as just after an import. A page that
shows the gate's decision then waits for it.
"""

# the tests' folders come first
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

from synthetic_history import TABLES, Rows, SyntheticHistory

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.cache import CachedReader
from meshkit_chaos.dashboard.live_sources import (
    LiveSources,
    preload_msgspec_types,
)
from meshkit_chaos.dashboard.monitoring.feeds import StatusFeeds
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.dashboard.server.api import ENDPOINTS, Api, call_endpoint
from meshkit_chaos.dashboard.server.startup import GC_THRESHOLDS
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources
from meshkit_chaos.gate.policy.loader import load_policy
from meshkit_chaos.history.index.database import Database, open_postgres, open_sqlite
from meshkit_chaos.history.index.overview import DatabaseOverview
from meshkit_chaos.history.index.version import index_version
from meshkit_chaos.slo.json_codec import encode
from tests.support.history.postgres_server import run_postgres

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


def load_sources(database: Database, many: SyntheticHistory) -> DataSources:
    policy = load_policy(POLICY, path="chaos-gate.yaml").value
    settings = DashboardSettings(project="mesh", policy=policy, compare="https://forge.example/c/{last}...{first}", served=True)
    plain, clock = DatabaseOverview(database), ManualClock(wall_ns=many.now)
    return DataSources(reader=CachedReader(plain), settings=settings, clock=clock, daily_totals=plain.daily_totals)


Made = Callable[[], bytes | None]


def requests_by_kind(sources: DataSources, many: SyntheticHistory, *, count: int) -> dict[str, list[Made]]:
    """Return the pages to request for each kind of page."""
    site, feeds = Site(sources), StatusFeeds(sources)
    api, chance = Api(sources), random.Random(7)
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
        urls.READINESS,
        urls.GRID,
        urls.COVERAGE,
        urls.COMPARE,
        urls.GATE,
        urls.BINARIES,
        urls.DELIVERIES,
    )
    return {
        **{path: [page(path)] * count for path in overviews},
        "scenario/…": [page(urls.scenario_page(one)) for one in scenarios],
        "invocation/…": [page(urls.invocation_page(one)) for one in invocations],
        "run/… (from the index)": [page(urls.run_page(one)) for one in runs],
        "compare.html?before=&after=": [page(urls.COMPARE, before=one, after=other) for one, other in pairwise(invocations)],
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
    live = LiveSources(partial(load_sources, database, many), partial(index_version, database))
    print(f"{'page':<30} {'anew cpu ms':>12} {'cpu p50':>8} {'cpu p95':>8} {'kB':>7} {'gzip kB':>8}")
    for kind, requests in requests_by_kind(live.current(), many, count=count).items():
        first, _ = cpu_ms(requests_by_kind(load_sources(database, many), many, count=2)[kind][0])
        requests[0]()
        measured = [cpu_ms(lambda request=request: live.current() and request()) for request in requests]
        times, largest = sorted(took for took, _ in measured), max((body for _, body in measured), key=len)
        p95 = times[min(len(times) - 1, round(0.95 * len(times)))]
        sizes = f"{len(largest) / 1000:7.1f} {len(gzip.compress(largest, 6)) / 1000:8.1f}"
        print(f"{kind:<30} {first:12.1f} {statistics.median(times):8.1f} {p95:8.1f} {sizes}")


def cpu_ms(request: Made) -> tuple[float, bytes]:
    began = time.thread_time()
    body = request()
    return (time.thread_time() - began) * 1000, body or b""


if __name__ == "__main__":
    main()
