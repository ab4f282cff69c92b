"""Connects the dashboard to a history and a repository, for several threads, and notices when either changes."""

import contextlib
import threading
from collections.abc import Callable, Hashable, Iterator
from contextlib import suppress
from functools import lru_cache, partial
from pathlib import Path
from threading import Lock
from typing import Any, Final

import msgspec
from msgspec import structs

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import ChaosError, HistoryProblem
from meshkit_chaos.base.git import git_output
from meshkit_chaos.dashboard.cache import CachedReader
from meshkit_chaos.dashboard.downloads import load_download
from meshkit_chaos.dashboard.live_runs import RunWatcher
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources, EvidenceOpener, GateFiles
from meshkit_chaos.gate.check import Gate
from meshkit_chaos.gate.decision.validity import next_change, next_expiries
from meshkit_chaos.gate.log.audit import GateLog, LogEntry
from meshkit_chaos.gate.log.stored import StoredDecisions
from meshkit_chaos.gate.reading import read_policy
from meshkit_chaos.history.files import announcements
from meshkit_chaos.history.files.extraction import open_stored_results
from meshkit_chaos.history.files.logs import LogManifest, read_logs
from meshkit_chaos.history.index.overview import DatabaseOverview
from meshkit_chaos.history.index.version import index_version
from meshkit_chaos.history.remote.selection import read_pull_status
from meshkit_chaos.history.store import History
from meshkit_chaos.history.timeline import is_same_commit
from meshkit_chaos.history.views.renames import RenamingReader
from meshkit_chaos.notify.model import NotifyAction, Receipt
from meshkit_chaos.notify.outbox.table import Outbox
from meshkit_chaos.scenario.input_files import OVERRIDES
from meshkit_chaos.slo.json_codec import convert
from meshkit_chaos.verdict.invocation_log import Line
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.results import Results

# Makes reading run records safe for the server's threads.
#
# msgspec inspects a type the first time it is decoded, which is not thread-safe, so the types are inspected before any threads
# start. Evidence is unpacked and evaluated by one thread at a time, which also limits memory use.

_LOCK_TIMEOUT_S: Final = 30.0
_DECODED_TYPES: Final[tuple[Any, ...]] = (ev.AnyEvent, Line, LogEntry, NotifyAction, Receipt, LogManifest)


def preload_msgspec_types() -> None:
    """Make msgspec inspect every type that pages decode. Call this before starting threads."""
    for decoded_type in _DECODED_TYPES:
        with contextlib.suppress(msgspec.ValidationError):  # fails, but the type is now cached
            convert({}, decoded_type)


def serialize_evidence_access(evidence: EvidenceOpener) -> EvidenceOpener:
    """Wrap an evidence opener so that only one thread at a time has evidence open.

    The wrapper raises HistoryProblem if it times out waiting for other threads.
    """
    lock = Lock()

    @contextlib.contextmanager
    def open_with_lock(invocation: str) -> Iterator[Results | None]:
        """Open the evidence of an invocation while holding the lock. Raise HistoryProblem on timeout."""
        if not lock.acquire(timeout=_LOCK_TIMEOUT_S):
            raise HistoryProblem("the server is busy reading evidence for other requests", hint="try again shortly")
        try:
            with evidence(invocation) as results:
                yield results
        finally:
            lock.release()

    return open_with_lock


MAX_CACHE_AGE_NS: Final = 300 * 10**9
"""Damage to a stored file changes no fingerprint, but closes the gate."""


def build_sources(
    history: History,
    *,
    policy: Path | None,
    policy_ref: str | None = None,
    overrides: Path | None,
    overrides_ref: str | None = None,
    allowed_signers: Path | None = None,
    log: Path | None,
    compare: str,
    project: str,
    runs: Path | None = None,
    served: bool = False,
    files: bool = False,
) -> DataSources:
    """Return the current state of a history and the repository.

    ``runs`` is the directory of runs in progress. ``files`` is set if evidence files are stored next to the pages.
    """
    gate = Gate(policy_ref=policy_ref, overrides=overrides, overrides_ref=overrides_ref, signers=allowed_signers, log=log)
    gate = gate.with_default_refs(policy)
    given = {
        "--policy": policy,
        "--policy-ref": policy_ref,
        "--overrides": overrides,
        "--overrides-ref": overrides_ref,
        "--allowed-signers": allowed_signers,
        "--log": log,
    }
    clock, overview = SystemClock(), DatabaseOverview(history.database)
    return DataSources(
        reader=RenamingReader(CachedReader(overview)),
        settings=DashboardSettings(
            project=project,
            policy=read_policy(policy, gate.policy_ref) if policy else None,
            compare=compare,
            served=served,
            files=files,
            gate_options=tuple(word for option, value in given.items() if value for word in (option, str(value))),
        ),
        clock=clock,
        is_ancestor=lru_cache(maxsize=8192)(_is_ancestor),
        evidence=serialize_evidence_access(lambda invocation: open_stored_results(history.database, history.store, invocation)),
        logs=lambda invocation: read_logs(history.database, history.store, invocation),
        download=partial(load_download, history.database, history.store),
        daily_totals=overview.daily_totals,
        deliveries=Outbox(history.database).newest,
        in_progress=(lambda: RunWatcher(runs, clock).poll().runs) if runs is not None else None,
        gate_files=GateFiles(
            overrides=gate.load_overrides_file,
            log=lambda: GateLog(log).read() if log is not None and log.exists() else None,
            decide=partial(structs.replace(gate, accepts_partial=True).decide, history),
            decisions=StoredDecisions(history.store).newest,
        ),
    )


class LiveSources:
    """A server's data sources, which are replaced with their cache when the fingerprint changes or something falls due."""

    def __init__(self, load: Callable[[], DataSources], fingerprint: Callable[[], Hashable]) -> None:
        self._load, self._fingerprint = load, fingerprint
        self._lock = threading.Lock()
        self._loaded_for: Hashable = None
        self._valid = range(0)
        self.last = load()
        """The sources that were last loaded, for an error page."""

    def current(self) -> DataSources:
        """Return sources that are at least as new as this call. Raises ChaosError if an input cannot be read."""
        with self._lock:
            fingerprint, now = self._fingerprint(), self.last.clock.wall_ns()
            if fingerprint != self._loaded_for or now not in self._valid:
                sources = self._load()
                self._valid = range(now, _find_due_time(sources, now))
                self.last, self._loaded_for = sources, fingerprint
            return self.last


def fingerprint_inputs(history: History, *files: Path | None) -> Hashable:
    """Return a value that changes with the history, with any git ref, and with the gate's ``files``."""
    try:
        stored: Hashable = history.store.names(announcements.FOLDER), repr(read_pull_status(history.store))
    except ChaosError as error:
        stored = error.message
    paths = [path for path in (*files, Path(OVERRIDES)) if path is not None]
    refs = [git_output(folder, "show-ref", "--head") for folder in sorted({path.absolute().parent for path in paths})]
    return index_version(history.database), stored, *refs, *map(_stamp_of, paths)


def _stamp_of(file: Path) -> Hashable:
    try:
        status = file.stat()
    except OSError as error:
        return error.errno
    return status.st_ino, status.st_size, status.st_ctime_ns


def _find_due_time(sources: DataSources, now: int) -> int:
    times, policy = sources.reader.invocation_times()[::-1], sources.settings.policy
    due = [now + MAX_CACHE_AGE_NS, *next_expiries(times, [sources.max_age().ns], now=now)]
    with suppress(ChaosError):  # the pages that need the overrides report it
        due += [next_change(policy, sources.overrides().entries, times, now=now)] if policy else []
    return min(due)


def _is_ancestor(commit: str, other: str) -> bool:
    """Return whether git shows that the first commit hash is a proper ancestor of the second."""
    return not is_same_commit(commit, other) and git_output(Path(), "merge-base", commit, other).startswith(commit)
