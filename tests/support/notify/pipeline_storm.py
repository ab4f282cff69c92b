"""A load test in which many concurrent pipelines report a few failure causes to one history and send notifications.

``python pipeline_storm.py LOCATION ARTIFACTS ROUTES THREADS OUT...`` runs several pipelines in one process. Each runs the full
``notify send`` command with its own database connection. ``run_pipelines`` starts such processes and returns their
measurements.
"""

import contextlib
import json
import os
import random
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import sqlalchemy as sa

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.cli import reduce_gc_frequency
from meshkit_chaos.cli.app import cli
from meshkit_chaos.history.index.database import database_ns
from meshkit_chaos.history.index.tables import outbox as table
from meshkit_chaos.history.opening import open_history_at
from meshkit_chaos.notify.outbox.table import Outbox, OutboxRow

CAUSES = ("election", "rebalance", "replication", "gossip", "shards")
SECOND = 10**9
TOKENS = {"TRACKER_TOKEN": "ghp_verysecrettoken", "CHAT_TOKEN": "xoxb-1-secret"}
ROUTES = """
version: 1
project: mesh
channels:
  - id: tickets
    github: {{repository: acme/mesh, token: {{env: TRACKER_TOKEN}}, api: "{tracker}", lag: 5s}}
  - id: chat
    slack: {{channel: C0123456789, token: {{env: CHAT_TOKEN}}, api: "{chat}/api"}}
routes:
  - {{id: causes, to: [tickets, chat], occasions: [first-failure, still-failing, changed, recovered]}}
"""


@dataclass(frozen=True)
class LoadResult:
    """The measurements and final outbox of a load test.

    ``ends`` holds each pipeline's finish time in seconds, sorted. ``last_s`` is when the last first-failure message was
    delivered. ``spent`` has the total of ``statements``, and the statements, seconds and CPU seconds spent while the outbox was
    locked.
    """

    ends: list[float]
    spent: Counter[str]
    last_s: float
    entries: tuple[OutboxRow, ...]

    def count(self, channel: str, occasion: str, state: str) -> int:
        keys = Counter((one.delivery.action.channel, one.delivery.action.occasion, one.delivery.state) for one in self.entries)
        return keys[channel, occasion, state]

    def most_waiting(self, channel: str) -> int:
        """Return the largest number of pending rows in any one thread of the channel."""
        waiting = [one.delivery.action for one in self.entries if one.delivery.state == "pending"]
        return max(Counter(one.thread for one in waiting if one.channel == channel).values(), default=0)


def write_failed_results(folder: Path, count: int, *, ballast: int = 0) -> list[Path]:
    """Write the results of ``count`` pipelines with one failed scenario each. ``ballast`` adds that many bytes of evidence."""
    from tests.support.history.history_builder import evidence_of, make_variant, write_results_dir  # noqa: PLC0415  # not needed in pipeline processes
    from tests.support.run.virtual_runs import scenario_file_text, scenario_text  # noqa: PLC0415  # as above

    text = scenario_text(objectives="[{converge: one-leader, within: 500ms}]")
    whole = [evidence_of(scenario_file_text(text.replace("id: leader-killed", f"id: {cause}"))) for cause in CAUSES]
    if ballast:  # a sample block that is never evaluated, and incompressible like real ones
        block = random.Random(0).randbytes(ballast)
        whole = [{**one, f"runs/{cause}/001/samples/{'0' * 32}": block} for one, cause in zip(whole, CAUSES, strict=True)]
    return [
        write_results_dir(make_variant(whole[number % len(whole)], number, subject=str(number)), folder / f"{number:04d}")
        for number in range(count)
    ]


def run_pipelines(
    location: str, folder: Path, outs: list[Path], *, processes: int, threads: int, artifacts: str = ""
) -> LoadResult:
    """Start all pipelines at once, wait for them to finish and return the measurements."""
    artifacts = artifacts or str(folder / "artifacts")
    arguments = [sys.executable, __file__, location, artifacts, str(folder / "routes.yaml"), str(threads)]
    variables = {**os.environ, **TOKENS, "TMPDIR": str(folder)}
    begun = time.time_ns()
    with (folder / "said").open("ab") as stderr_log:
        shares = [[*arguments, *map(str, outs[number::processes])] for number in range(processes)]
        started = [
            subprocess.Popen(share, env=variables, cwd=folder, stdout=subprocess.PIPE, stderr=stderr_log) for share in shares
        ]
    printed = [process.communicate(timeout=3600)[0] for process in started]
    assert not any(process.returncode for process in started), (folder / "said").read_text()[-4000:]
    reports = [json.loads(text) for text in printed]
    with open_history_at(location, SystemClock(), artifacts=artifacts) as history:
        entries = Outbox(history.database).entries()
    last = max(one.delivery.settled_at or 0 for one in entries if one.delivery.action.occasion == "first-failure")
    return LoadResult(
        ends=sorted((end - begun) / SECOND for report in reports for end in report["ends"]),
        spent=sum((Counter(report["spent"]) for report in reports), Counter()),
        last_s=(last - begun) / SECOND,
        entries=entries,
    )


@contextlib.contextmanager
def flush_reminders_now(location: str, folder: Path) -> Iterator[None]:
    """Make all pending weekly reminders due now and flush the outbox before entering the block."""
    with open_history_at(location, SystemClock(), artifacts=str(folder / "artifacts")) as history:
        with history.database.writing() as connection:
            due = database_ns(connection)
            connection.execute(sa.update(table).where(table.c.state == "pending").values(not_before=due))
        run_notify_command(location, str(folder / "artifacts"), str(folder / "routes.yaml"), "flush")
        yield


def run_notify_command(location: str, artifacts: str, routes: str, *words: str) -> int:
    """Run one ``notify`` command and return the wall-clock time in nanoseconds at which it finished."""
    places = ["--history", location, "--artifacts", artifacts, "--routes", routes]
    assert cli.main(["notify", *words, *places], standalone_mode=False) == 0
    return time.time_ns()


def measure_database_use() -> Counter[str]:
    """Return a counter that accumulates the statements and outbox lock time of this process from now on."""
    spent: Counter[str] = Counter()

    @sa.event.listens_for(sa.Engine, "after_cursor_execute", named=True)
    def executed(conn: sa.Connection, statement: str, parameters: object, **_: object) -> None:
        spent.update(statements=1, locked_statements=int("locked" in conn.info))
        if "pg_advisory" in statement and "outbox" in str(parameters):
            conn.info["locked"] = time.monotonic(), time.thread_time()

    @sa.event.listens_for(sa.Pool, "checkin")
    def ended(_: object, record: sa.pool.ConnectionPoolEntry) -> None:
        if since := record.info.pop("locked", None):
            spent.update(locked_s=time.monotonic() - since[0], locked_processor_s=time.thread_time() - since[1])

    return spent


def main(location: str, artifacts: str, routes: str, threads: str, *outs: str) -> None:
    reduce_gc_frequency()
    spent = measure_database_use()
    first = run_notify_command(location, artifacts, routes, "send", outs[0])  # does the imports for all threads
    with ThreadPoolExecutor(int(threads)) as pool:
        ends = list(pool.map(lambda out: run_notify_command(location, artifacts, routes, "send", out), outs[1:]))
    json.dump({"ends": [first, *ends], "spent": spent}, sys.stdout)


if __name__ == "__main__":
    main(*sys.argv[1:])
