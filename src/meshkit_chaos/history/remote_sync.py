"""Pushing a history to a remote and pulling from one. Both only add files, so order and repetition are harmless.

Altered or contradictory files are rejected by name while the rest is transferred. The caller reports them and exits with an
error.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from meshkit_chaos.errors import ChaosError
from meshkit_chaos.history.announcement_files import announced_commit_key
from meshkit_chaos.history.evidence_archives import parse_bundle_name
from meshkit_chaos.history.file_store import BATCH_BYTES, FileStore, read_files, require_content
from meshkit_chaos.history.gate_decision_file_names import decided_at, verify_decision_file
from meshkit_chaos.history.member_log_archives import bundle_of_logs, log_archive_name
from meshkit_chaos.history.notification_delivery_files import is_delivery, read_delivery
from meshkit_chaos.history.old_passes import OldPasses, PassWindow
from meshkit_chaos.history.pass_markers import missing_markers
from meshkit_chaos.history.result_import_and_storage import DocumentRenderer, History, no_documents
from meshkit_chaos.history.run_invalidations import is_mark
from meshkit_chaos.history.unindexed_files import unindexed_bundles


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
    markers = missing_markers(history, remote_names)
    for batch in _read_in_batches(history.store, lacking, rejected):
        remote.add(batch if sent else batch | markers)
        sent += batch
    if markers and not sent:
        remote.add(markers)
    return _count_files(sent, rejected)


def _count_files(names: list[str], rejected: list[tuple[str, str]]) -> TransferReport:
    """Count the transferred files by type."""
    return TransferReport(
        invocations=sum(parse_bundle_name(name) is not None for name in names),
        marks=sum(map(is_mark, names)),
        deliveries=sum(map(is_delivery, names)),
        logs=sum(bundle_of_logs(name) is not None for name in names),
        decisions=sum(decided_at(name) is not None for name in names),
        refused=tuple(rejected),
    )


def _companion_files(store: FileStore, bundles: frozenset[str]) -> Iterable[str]:
    """Yield the names of the stored files that are pushed along with these evidence archives.

    They are the archives' member logs, and all run invalidation records and gate decisions.
    """
    for name in store.names():
        bundle = bundle_of_logs(name)
        if (
            announced_commit_key(name)
            or is_mark(name)
            or decided_at(name) is not None
            or (bundle is not None and bundle.name in bundles)
        ):
            yield name


def _read_in_batches(store: FileStore, names: Iterable[str], rejected: list[tuple[str, str]]) -> Iterator[dict[str, bytes]]:
    """Read files in batches of limited size. Unreadable files are appended to ``rejected`` with the reason."""
    batch: dict[str, bytes] = {}
    for name in names:
        try:
            batch[name] = store.read(name)
        except ChaosError as error:
            rejected.append((name, error.message))
        if sum(map(len, batch.values())) >= BATCH_BYTES:
            yield batch
            batch = {}
    if batch:
        yield batch


def pull(
    history: History,
    remote: FileStore,
    *,
    since: int = 0,
    passes: PassWindow | None = None,
    logs: bool = True,
    documents: DocumentRenderer = no_documents,
) -> TransferReport:
    """Import the files that a remote has and the local run history lacks.

    Only invocations that started at or after ``since`` (ns since the epoch) are imported, but run invalidations, notification
    records and gate decisions of any age. With ``passes``, old passing invocations are skipped unless they are needed. Logs are
    only imported together with their evidence archive, so pruned logs do not come back. Raises HistoryProblem if the remote
    cannot be listed.
    """
    remote_names = remote.names()
    new = remote_names - _already_imported(history)
    pruned = history.pruned_invocations()
    bundles = {
        bundle.name
        for bundle in map(parse_bundle_name, new)
        if bundle and bundle.invocation not in pruned and bundle.started_ms >= since // 10**6
    }
    records = {
        name for name in new if announced_commit_key(name) or is_mark(name) or is_delivery(name) or decided_at(name) is not None
    }
    old = OldPasses(remote, remote_names, passes) if passes else None
    skipped = bundles & old.bundles if old else set()
    importer = _Importer(history, remote, documents)
    importer.download(records | (bundles - skipped))
    while old and skipped and (needed := skipped & old.needed_by(history)):
        importer.download(needed)
        skipped -= needed
    if logs:
        importer.download(remote_names & {log_archive_name(name) for name in importer.added if name in bundles})
    return _count_files(importer.added, importer.rejected)


class _Importer:
    """Imports a remote's files into a history, and records the names of the added and the rejected ones."""

    def __init__(self, history: History, remote: FileStore, documents: DocumentRenderer) -> None:
        self._history, self._remote, self._documents = history, remote, documents
        self.added: list[str] = []
        self.rejected: list[tuple[str, str]] = []

    def download(self, names: Iterable[str]) -> None:
        """Download and import files. Delivery records are imported together, in one transaction."""
        deliveries: dict[str, bytes] = {}
        for name, content in read_files(self._remote, sorted(names)):
            try:
                data = require_content(content)
                if is_delivery(name):
                    read_delivery(name, data)
                    deliveries[name] = data
                elif self._import_file(name, data):
                    self.added.append(name)
            except ChaosError as error:
                self.rejected.append((name, error.message))
        if deliveries:
            self._history.add_deliveries(deliveries)
            self.added += deliveries

    def _import_file(self, name: str, data: bytes) -> bool:
        """Import a mark, a decision, a log archive or a bundle, and return whether it is new."""
        if is_mark(name):
            return self._history.add_mark(name, data)
        if announced_commit_key(name):
            return bool(self._history.store.add({name: data}))
        if decided_at(name) is not None:
            return bool(self._history.store.add({name: verify_decision_file(name, data)}))
        if bundle_of_logs(name) is not None:
            self._history.add_logs(name, data)
            return True
        return self._history.add_bundle(name, data, documents=self._documents).status in ("new", "grew")


def _already_imported(history: History) -> frozenset[str]:
    """Return the names of the history's local files, which a pull need not fetch again.

    Evidence archives that a crashed writer stored but never indexed are left out.
    """
    known = history.bundles().keys()
    names = history.store.names()
    return frozenset(name for name in names if (bundle := parse_bundle_name(name)) is None or bundle.invocation in known)
