"""Pushing a history to a remote and pulling from one. Both only add files, so order and repetition are harmless.

Altered or contradictory files are rejected by name while the rest is transferred. The caller reports them and exits with an
error.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Final

from meshkit_chaos.errors import ChaosError
from meshkit_chaos.history.evidence_archives import parse_bundle_name
from meshkit_chaos.history.file_store import FileStore
from meshkit_chaos.history.gate_decision_file_names import decided_at, verify_decision_file
from meshkit_chaos.history.member_log_archives import bundle_of_logs, log_archive_name
from meshkit_chaos.history.notification_delivery_files import is_delivery, read_delivery
from meshkit_chaos.history.result_import_and_storage import DocumentRenderer, History, no_documents
from meshkit_chaos.history.run_invalidations import is_mark
from meshkit_chaos.history.unindexed_files import unindexed_bundles

_BATCH_BYTES: Final = 64 * 2**20


@dataclass(frozen=True, slots=True, kw_only=True)
class TransferReport:
    """The numbers of items that a push or pull of the run history added.

    ``marks`` counts run invalidation records, ``deliveries`` notification records, and ``logs`` invocations with member logs.
    ``refused``: the name of each rejected file, with the reason.
    """

    invocations: int = 0
    marks: int = 0
    deliveries: int = 0
    logs: int = 0
    decisions: int = 0
    refused: tuple[tuple[str, str], ...] = ()


def push(history: History, remote: FileStore) -> TransferReport:
    """Upload the history's files that a remote lacks: evidence archives, logs, gate decisions and other records.

    The records are those of run invalidations and notification deliveries. Only an invocation's newest archive is uploaded, but
    archives that a restored index lacks are included, because they may hold a failure. Raises HistoryProblem or UsageError.
    """
    remote_names = remote.names()
    bundles = frozenset((*unindexed_bundles(history, history.store), *history.bundles().values()))
    local_names = (*bundles, *_companion_files(history.store, bundles), *history.write_deliveries())
    lacking = sorted(name for name in local_names if name not in remote_names)
    rejected: list[tuple[str, str]] = []
    sent: list[str] = []
    for batch in _read_in_batches(history.store, lacking, rejected):
        remote.add(batch)
        sent += batch
    marks, deliveries = sum(map(is_mark, sent)), sum(map(is_delivery, sent))
    logs = sum(bundle_of_logs(name) is not None for name in sent)
    decisions = sum(decided_at(name) is not None for name in sent)
    invocations = len(sent) - marks - deliveries - logs - decisions
    return TransferReport(
        invocations=invocations, marks=marks, deliveries=deliveries, logs=logs, decisions=decisions, refused=tuple(rejected)
    )


def _companion_files(store: FileStore, bundles: frozenset[str]) -> Iterable[str]:
    """Yield the names of the stored files that are pushed along with these evidence archives.

    They are the archives' member logs, and all run invalidation records and gate decisions.
    """
    for name in store.names():
        bundle = bundle_of_logs(name)
        if is_mark(name) or decided_at(name) is not None or (bundle is not None and bundle.name in bundles):
            yield name


def _read_in_batches(store: FileStore, names: Iterable[str], rejected: list[tuple[str, str]]) -> Iterator[dict[str, bytes]]:
    """Read files in batches of limited size. Unreadable files are appended to ``rejected`` with the reason."""
    batch: dict[str, bytes] = {}
    for name in names:
        try:
            batch[name] = store.read(name)
        except ChaosError as error:
            rejected.append((name, error.message))
        if sum(map(len, batch.values())) >= _BATCH_BYTES:
            yield batch
            batch = {}
    if batch:
        yield batch


def pull(history: History, remote: FileStore, *, since: int = 0, documents: DocumentRenderer = no_documents) -> TransferReport:
    """Import the files that a remote has and the local run history lacks.

    Only invocations that started at or after ``since`` (ns since the epoch) are imported, but run invalidations, notification
    records and gate decisions of any age. Logs are only imported together with their evidence archive, so pruned logs do not
    come back. Raises HistoryProblem if the remote cannot be listed.
    """
    remote_names = remote.names()
    new = sorted(remote_names - _already_imported(history))
    pruned = history.pruned_invocations()
    invocations, marks, decisions = 0, 0, 0
    logs: list[str] = []
    delivery_files: dict[str, bytes] = {}
    rejected: list[tuple[str, str]] = []
    for name in new:
        try:
            bundle = parse_bundle_name(name)
            if bundle is not None and bundle.invocation not in pruned and bundle.started_ms >= since // 10**6:
                imported = history.add_bundle(name, remote.read(name), documents=documents).status in ("new", "grew")
                invocations += imported
                logs += [log_archive_name(name)] if imported and log_archive_name(name) in remote_names else []
            elif is_mark(name):
                marks += history.add_mark(name, remote.read(name))
            elif decided_at(name) is not None:
                decisions += history.store.add({name: verify_decision_file(name, remote.read(name))})
            elif is_delivery(name):
                data = remote.read(name)
                read_delivery(name, data)
                delivery_files[name] = data
        except ChaosError as error:
            rejected.append((name, error.message))
    history.add_deliveries(delivery_files)
    log_count = sum(_pull_logs(history, remote, name, rejected) for name in logs)
    return TransferReport(
        invocations=invocations,
        marks=marks,
        deliveries=len(delivery_files),
        logs=log_count,
        decisions=decisions,
        refused=tuple(rejected),
    )


def _pull_logs(history: History, remote: FileStore, name: str, rejected: list[tuple[str, str]]) -> bool:
    """Import one log archive and return whether that succeeded. A failure is appended to ``rejected``."""
    try:
        history.add_logs(name, remote.read(name))
    except ChaosError as error:
        rejected.append((name, error.message))
        return False
    return True


def _already_imported(history: History) -> frozenset[str]:
    """Return the names of the history's local files, which a pull need not fetch again.

    Evidence archives that a crashed writer stored but never indexed are left out.
    """
    known = history.bundles().keys()
    names = history.store.names()
    return frozenset(name for name in names if (bundle := parse_bundle_name(name)) is None or bundle.invocation in known)
