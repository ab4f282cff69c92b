"""Measure the queries of the gate, a trend and a list over 1,000,000 verdicts in SQLite.

``python bench/history_million.py [RESULTS] [FOLDER]`` writes the results of 20 scenarios directly into the tables, with one run
and one objective each. FOLDER is temporary by default.
"""

import random
import sqlite3
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.history.index.database import open_sqlite
from meshkit_chaos.history.index.tables import runs
from meshkit_chaos.history.model import ResultQuery
from meshkit_chaos.history.store import History
from meshkit_chaos.history.stores.folder import FolderStore

SCENARIOS = [f"scenario-{number:02d}" for number in range(20)]
SECOND = 10**9
START = 1_600_000_000 * SECOND
_OF_RUNS = ", ".join(column.name for column in runs.columns if column.server_default is None)


def fill(path: Path, results: int) -> None:
    """Rows as an import writes them, in batches."""
    chance = random.Random(1)
    connection = sqlite3.connect(path, isolation_level=None)
    connection.execute("PRAGMA synchronous = OFF")
    for first in range(0, results // len(SCENARIOS), 1000):
        count = min(1000, results // len(SCENARIOS) - first)
        connection.execute("BEGIN")
        for number in range(first, first + count):
            _invocation(connection, number, chance)
        connection.execute("COMMIT")
    connection.execute("PRAGMA wal_checkpoint(TRUNCATE)")
    connection.close()


def _invocation(connection: sqlite3.Connection, number: int, chance: random.Random) -> None:
    name, at = f"{number:026d}", START + number * 600 * SECOND
    version, commit = f"1.{number // 100}", f"{number:040x}"
    subject = f'{{"version":"{version}","commit":"{commit}","branch":"main"}}'
    row = (name, at, subject, "pass", "clean", "20 scenarios passed", "0.1.0", "d" * 64, "[]", "b")
    connection.execute(f"INSERT INTO invocations VALUES ({','.join('?' * len(row))})", row)
    pairs = [(name, key, value) for key, value in (("version", version), ("commit", commit), ("branch", "main"))]
    connection.executemany("INSERT INTO subjects VALUES (?,?,?)", pairs)
    for position, scenario in enumerate(SCENARIOS):
        verdict = "fail" if chance.random() < 0.02 else "pass"
        result = number * len(SCENARIOS) + position + 1
        run, lo = f"{result:026d}", int(chance.gauss(1.5, 0.1) * SECOND)
        row = (
            result, name, position, scenario, "A leader is replaced", verdict, "the run passed", at, "clean", "lab-3", 0,
            "high", "mesh", '["leadership"]', '["nightly"]', '{"converge":"pass"}', 0,
        )  # fmt: skip
        connection.execute(f"INSERT INTO results VALUES ({','.join('?' * len(row))})", row)
        row = (
            run, result, 1, verdict, "completed", "clean", at, at + 9 * SECOND, "lab-3", "p" * 64, "j" * 64, 7, "0.1.0",
            f'{{"a":"{"b" * 64}","b":"{"b" * 64}","c":"{"b" * 64}"}}', "[]", "",
        )  # fmt: skip
        connection.execute(f"INSERT INTO runs ({_OF_RUNS}) VALUES ({','.join('?' * len(row))})", row)
        row = (run, 0, "converge", verdict, "it was good again", "one-leader", 0, lo, lo + SECOND // 5, 5 * SECOND, SECOND // 5)
        connection.execute(f"INSERT INTO objectives VALUES ({','.join('?' * len(row))})", row)


def measure(name: str, ask: Callable[[], object], *, times: int = 20) -> None:
    """Time one query, on its first call and on later calls."""
    took = []
    for _ in range(times):
        start = time.perf_counter()
        answer = ask()
        took.append((time.perf_counter() - start) * 1000)
    size = len(answer) if isinstance(answer, tuple) else 1
    print(f"{name:<58} {size:>7} {took[0]:>9.1f} {min(took):>7.1f} {statistics.median(took):>9.1f}")


def queries(newest: int) -> dict[str, ResultQuery]:
    """Return the queries that the gate and a trend make."""
    names = tuple(SCENARIOS)
    week_ago = START + newest * 600 * SECOND - 7 * 86400 * SECOND
    return {
        "gate: 20 scenarios of one commit, newest 3": ResultQuery(
            scenarios=names, subject={"commit": f"{newest - 3:040x}"}, newest=3
        ),
        "gate: 20 scenarios, newest 3 on main": ResultQuery(scenarios=names, subject={"branch": "main"}, newest=3),
        "gate: 20 scenarios, last good": ResultQuery(scenarios=names, verdicts=("pass",), newest=1),
        "gate: 20 scenarios, last good before the newest week": ResultQuery(
            scenarios=names, verdicts=("pass",), newest=1, before=week_ago
        ),
        "gate: 20 scenarios of a commit nobody tested": ResultQuery(scenarios=names, subject={"commit": "none"}, newest=3),
        "gate: 20 scenarios, last invalid one (there is none)": ResultQuery(scenarios=names, verdicts=("invalid",), newest=1),
        "baseline: 20 scenarios, newest 30 passes of a class": ResultQuery(
            scenarios=names, environment_class="lab-3", verdicts=("pass",), newest=30
        ),
        "baseline: 20 scenarios of a class that is new": ResultQuery(scenarios=names, environment_class="new", newest=30),
        "trend: one scenario, newest 20": ResultQuery(scenarios=names[:1], newest=20, invalidated=True),
        "trend: one scenario, newest 1000": ResultQuery(scenarios=names[:1], newest=1000, invalidated=True),
    }


def measure_all_queries(history: History, newest: int) -> None:
    print(f"{'question':<58} {'answers':>7} {'first ms':>9} {'min ms':>7} {'median ms':>9}")
    for name, ask in queries(newest).items():
        measure(name, partial(history.results, ask))
    measure("known scenarios", history.known)
    week_ago = START + newest * 600 * SECOND - 7 * 86400 * SECOND
    measure("invocations of the newest week", lambda: history.invocations(since=week_ago))


def main(results: int = 1_000_000, folder: str = "") -> None:
    with tempfile.TemporaryDirectory() as temporary:
        path = Path(folder or temporary) / "index.sqlite"
        new = not path.exists()
        history = History(open_sqlite(path), FolderStore(path.parent / "artifacts"), SystemClock())
        start = time.perf_counter()
        if new:
            fill(path, results)
        print(f"{results} results, {path.stat().st_size / 2**20:.0f} MB, filled in {time.perf_counter() - start:.0f} s")
        measure_all_queries(history, results // len(SCENARIOS) - 1)
        history.close()


if __name__ == "__main__":
    main(*(kind(text) for kind, text in zip((int, str), sys.argv[1:], strict=False)))
