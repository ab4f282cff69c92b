"""Pushing a history to a remote and pulling from one. Both only add files, so order and repetition are harmless.

Altered or contradictory files are rejected by name while the rest is transferred. The caller reports them and exits with an
error.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from meshkit_chaos.errors import ChaosError
from meshkit_chaos.history.bundles import parse_name
from meshkit_chaos.history.decisions import checked_decision, decided_at
from meshkit_chaos.history.deliveries import is_delivery, read_delivery
from meshkit_chaos.history.file_store import FileStore
from meshkit_chaos.history.index import Documents, History, no_documents
from meshkit_chaos.history.logs import bundle_of_logs, logs_name
from meshkit_chaos.history.marking import is_mark
from meshkit_chaos.history.unindexed import unindexed_bundles

_BYTES_AT_ONCE: Final = 64 * 2**20


@dataclass(frozen=True, slots=True, kw_only=True)
class Transferred:
    """The numbers of items that a push or pull added. ``logs`` counts invocations with logs.

    ``rejected``: the name of each rejected file, with the reason.
    """

    invocations: int = 0
    marks: int = 0
    deliveries: int = 0
    logs: int = 0
    decisions: int = 0
    refused: tuple[tuple[str, str], ...] = ()


def push(history: History, remote: FileStore) -> Transferred:
    """Upload the newest bundles, and the marks, logs, decisions and delivery records that the remote lacks.

    Bundles that a restored index lacks are included, because they may hold a failure. Raises HistoryProblem or UsageError.
    """
    there = remote.names()
    bundles = frozenset((*unindexed_bundles(history, history.store), *history.bundles().values()))
    ours = (*bundles, *_beside(history.store, bundles), *history.write_deliveries())
    lacking = sorted(name for name in ours if name not in there)
    refused: list[tuple[str, str]] = []
    sent: list[str] = []
    for batch in _batches(history.store, lacking, refused):
        remote.add(batch)
        sent += batch
    marks, deliveries = sum(map(is_mark, sent)), sum(map(is_delivery, sent))
    logs = sum(bundle_of_logs(name) is not None for name in sent)
    decisions = sum(decided_at(name) is not None for name in sent)
    invocations = len(sent) - marks - deliveries - logs - decisions
    return Transferred(
        invocations=invocations, marks=marks, deliveries=deliveries, logs=logs, decisions=decisions, refused=tuple(refused)
    )


def _beside(shelf: FileStore, bundles: frozenset[str]) -> Iterable[str]:
    """Yield the names of all marks and decisions, and of the log archives of these bundles."""
    for name in shelf.names():
        told = bundle_of_logs(name)
        if is_mark(name) or decided_at(name) is not None or (told is not None and told.name in bundles):
            yield name


def _batches(shelf: FileStore, names: Iterable[str], refused: list[tuple[str, str]]) -> Iterator[dict[str, bytes]]:
    """Read files in batches of limited size. Unreadable files are appended to ``rejected`` with the reason."""
    batch: dict[str, bytes] = {}
    for name in names:
        try:
            batch[name] = shelf.read(name)
        except ChaosError as error:
            refused.append((name, error.message))
        if sum(map(len, batch.values())) >= _BYTES_AT_ONCE:
            yield batch
            batch = {}
    if batch:
        yield batch


def pull(history: History, remote: FileStore, *, since: int = 0, documents: Documents = no_documents) -> Transferred:
    """Import the files that a remote has and the history lacks.

    Only invocations that started at or after ``since`` (ns since the epoch) are imported, but marks, deliveries and decisions
    of any age. Logs are only imported together with their bundle, so pruned logs do not come back. Raises HistoryProblem if the
    remote cannot be listed.
    """
    there = remote.names()
    new = sorted(there - _settled(history))
    thrown_away = history.pruned()
    invocations, marks, decisions = 0, 0, 0
    logs: list[str] = []
    told_there: dict[str, bytes] = {}
    refused: list[tuple[str, str]] = []
    for name in new:
        try:
            told = parse_name(name)
            if told is not None and told.invocation not in thrown_away and told.began >= since // 10**6:
                came = history.add_bundle(name, remote.read(name), documents=documents).how in ("new", "grew")
                invocations += came
                logs += [logs_name(name)] if came and logs_name(name) in there else []
            elif is_mark(name):
                marks += history.add_mark(name, remote.read(name))
            elif decided_at(name) is not None:
                decisions += history.store.add({name: checked_decision(name, remote.read(name))})
            elif is_delivery(name):
                data = remote.read(name)
                read_delivery(name, data)
                told_there[name] = data
        except ChaosError as error:
            refused.append((name, error.message))
    history.add_deliveries(told_there)
    brought = sum(_brought(history, remote, name, refused) for name in logs)
    return Transferred(
        invocations=invocations,
        marks=marks,
        deliveries=len(told_there),
        logs=brought,
        decisions=decisions,
        refused=tuple(refused),
    )


def _brought(history: History, remote: FileStore, name: str, refused: list[tuple[str, str]]) -> bool:
    """Import one log archive and return whether that succeeded. A failure is appended to ``rejected``."""
    try:
        history.add_logs(name, remote.read(name))
    except ChaosError as error:
        refused.append((name, error.message))
        return False
    return True


def _settled(history: History) -> frozenset[str]:
    """Return the names of the local files, except bundles that a crashed writer stored but never indexed."""
    known = history.bundles().keys()
    names = history.store.names()
    return frozenset(name for name in names if (told := parse_name(name)) is None or told.invocation in known)
