"""Builders of results for history tests: one real invocation in virtual time, and any number of copies with new ids.

``evidence_of`` runs a scenario file once and returns its evidence. ``make_variant`` copies it with other ULIDs and another
time, and ``simulate_crash`` truncates its journal. ``open_test_history`` opens a SQLite history in a directory.
"""

import functools
import json
import re
import tempfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from itertools import takewhile
from pathlib import Path

import sqlalchemy as sa
from alembic.autogenerate import compare_metadata
from alembic.migration import MigrationContext

from meshkit_chaos.base.clock import Clock, ManualClock, ulid
from meshkit_chaos.history.files.bundles import collect_evidence, write_evidence
from meshkit_chaos.history.files.inventory import StoredFiles
from meshkit_chaos.history.index import tables as t
from meshkit_chaos.history.index.database import Database, open_sqlite
from meshkit_chaos.history.index.tables import metadata
from meshkit_chaos.history.index.writes import delete_invocation
from meshkit_chaos.history.maintenance.retention import (
    RetentionRules,
    drop_files,
    drop_reports,
    find_old_bundles,
    find_old_logs,
)
from meshkit_chaos.history.model import PastScenario, ResultQuery
from meshkit_chaos.history.store import History
from meshkit_chaos.history.stores.folder import FolderStore
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import encode
from tests.support.run.virtual_runs import invoke, scenario_file_text, scenario_text

Evidence = dict[str, bytes]
JOURNAL = "runs/leader-killed/001/journal.jsonl"
LOG = "invocation.jsonl"
SECOND = 10**9
START = 1_767_225_600 * SECOND
TWO_SCENARIOS = scenario_file_text(
    scenario_text(more="tags: [smoke]\nmodules: [leadership]"),
    scenario_text(objectives="[{converge: one-leader, within: 500ms}]").replace("id: leader-killed", "id: too-strict"),
)
RENAMED = scenario_file_text(scenario_text(more="was: leader-crashed", objectives="[{converge: one-leader, within: 500ms}]"))
"""A scenario file with a failing scenario that had another id before."""
SPREAD = scenario_file_text(scenario_text(more="spread: 10s\nrepeats: {up_to: 3, fail_at: 1}"))
"""A scenario file with three runs, each with a different injection offset."""


@functools.cache
def _run_cached(text: str) -> tuple[tuple[str, bytes], ...]:
    with tempfile.TemporaryDirectory() as folder:
        invoke(Path(folder) / "out", text)
        return tuple(collect_evidence(Path(folder) / "out").items())


def evidence_of(text: str | None = None) -> Evidence:
    """Return the evidence of running a scenario file. Each text is run only once per process."""
    return dict(_run_cached(text or scenario_file_text()))


def make_variant(
    evidence: Mapping[str, bytes], number: int = 0, *, at: int = START, subject: str = "1", invocation: str | None = None
) -> Evidence:
    """Return a copy of the evidence as a different invocation that started ``number`` seconds after ``at``."""
    clock = ManualClock(wall_ns=at + number * SECOND)
    log = evidence[LOG].decode()
    old = set(re.findall(r'"(?:invocation|run)":"([0-9A-Z]{26})"', log))
    found = re.search(r'"invocation":"([0-9A-Z]{26})"', log)
    assert found is not None
    new = {name: ulid(clock) for name in old} | ({found[1]: invocation} if invocation else {})
    renamed = {name: _replace_ids(data, new) if name.endswith(".jsonl") else data for name, data in evidence.items()}
    later = re.sub(rb'"wall_ns":\d+', b'"wall_ns":%d' % clock.wall_ns(), renamed[LOG])
    return {**renamed, LOG: later.replace(b'"subject":{"version":"1"}', b'"subject":{"version":"%b"}' % subject.encode())}


def add_invocation(history: History, evidence: Mapping[str, bytes], *, at: int, **labels: str) -> str:
    """Import a copy of the evidence that started at ``at`` (ns) with these subject labels, and return its id."""
    copy = make_variant(evidence, (at - START) // SECOND)
    subject = json.dumps(labels, separators=(",", ":"), sort_keys=True).encode()
    copy[LOG] = re.sub(rb'"subject":\{[^}]*\}', b'"subject":' + subject, copy[LOG])
    with tempfile.TemporaryDirectory() as folder:
        return history.add(write_results_dir(copy, Path(folder))).invocation


def _replace_ids(data: bytes, new: Mapping[str, str]) -> bytes:
    for old, name in new.items():
        data = data.replace(old.encode(), name.encode())
    return data


def simulate_crash(evidence: Mapping[str, bytes], *, lines: int = -3, torn: bytes = b'{"seq":9') -> Evidence:
    """Return the evidence as it would be after the runner died, with a truncated journal that ends in a torn line."""
    whole = evidence[JOURNAL].splitlines(keepends=True)
    return {
        **evidence,
        JOURNAL: b"".join(whole[:lines]) + torn,
        LOG: evidence[LOG].splitlines(keepends=True)[0] + _announcement_lines(evidence),
    }


def crash_results(out: Path, *, before: str) -> None:
    """Leave the results of one run as a command does that is killed just before a journal event."""
    for file, event in ((next(out.rglob("journal.jsonl")), before), (out / LOG, "run.ended")):
        file.write_text(
            "".join(takewhile(lambda line, event=event: event not in line, file.read_text().splitlines(keepends=True)))
        )
    for verdict in out.rglob("verdict.json"):
        verdict.unlink()


def _announcement_lines(evidence: Mapping[str, bytes]) -> bytes:
    return b"".join(line for line in evidence[LOG].splitlines(keepends=True) if b'"run.announced"' in line)


def write_results_dir(evidence: Mapping[str, bytes], folder: Path) -> Path:
    """Write the evidence to ``folder`` as a results directory, and return ``folder``."""
    write_evidence(evidence, folder)
    return folder


@functools.cache
def _empty_database() -> bytes:
    """Return the bytes of an empty database with the current schema, cached so that each test need not migrate."""
    with tempfile.TemporaryDirectory() as folder:
        open_sqlite(Path(folder) / "index.sqlite").close()
        return (Path(folder) / "index.sqlite").read_bytes()


@contextmanager
def open_test_history(folder: Path, *, clock: Clock | None = None) -> Iterator[History]:
    """Open a SQLite history in ``folder``, creating it if necessary. It uses a manual clock by default."""
    folder.mkdir(parents=True, exist_ok=True)
    if not (folder / "index.sqlite").exists():
        (folder / "index.sqlite").write_bytes(_empty_database())
    store = FolderStore(folder / "artifacts")
    with History(open_sqlite(folder / "index.sqlite"), store, clock or ManualClock(wall_ns=START)) as history:
        yield history


def all_results(history: History) -> tuple[PastScenario, ...]:
    """Return all results in the history, including invalidated ones."""
    return history.results(ResultQuery(invalidated=True))


def prune_history(history: History, keep: str = "1d", *, keep_last: int = 0, keep_logs: str = "365d") -> int:
    """Drop the old bundles, logs and reports, and return the number of deleted files."""
    period, files, now = Duration.parse(keep), StoredFiles(history.store, history.store.names()), history.clock.wall_ns()
    rules = RetentionRules(keep=period, keep_failing=period, keep_logs=Duration.parse(keep_logs), keep_last=keep_last)
    going = [one.record for one in find_old_bundles(files, rules, now=now) if not one.kept]
    return drop_files(files, going, find_old_logs(files, rules, now=now)) + drop_reports(history)


def downgrade_schema(connection: sa.Connection) -> None:
    """Give an index the schema of the first release."""
    for table in ("former_names", "strikes", "pruned_failures", "contexts", "projects", "run_details"):
        connection.exec_driver_sql(f"DROP TABLE {table}")
    connection.exec_driver_sql("UPDATE alembic_version SET version_num = '0004'")


def prune_as_an_earlier_release(history: History, invocation: str) -> None:
    """Delete an invocation with its files, and leave only the rows that 93fa51b0 leaves."""
    failures = [one for one in history.invocation(invocation)[1] if one.verdict == "fail"]
    with history.database.writing() as connection:
        delete_invocation(connection, invocation)
        connection.execute(sa.insert(t.pruned), [{"invocation": invocation, "at": START}])
        connection.execute(sa.insert(t.pruned_failures), [{"invocation": invocation, "failures": encode(failures).decode()}])
    history.store.change({name: None for name in history.store.names() if invocation in name})


SCENARIOS = ("a", "b-1", "b-10", "c")


def schema_differences(database: Database) -> list[object]:
    """Return the differences between the database's schema and the table definitions."""
    with database.reading() as connection:
        return list(compare_metadata(MigrationContext.configure(connection), metadata))
