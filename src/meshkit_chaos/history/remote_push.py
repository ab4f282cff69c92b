"""Pushing a history to a remote. A push only adds or repairs files, so order and repetition are harmless.

Damaged files are rejected by name while the rest is transferred. The caller reports them and exits with an error.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass

from meshkit_chaos.history.announcement_files import announced_commit_key
from meshkit_chaos.history.evidence_archives import invocation_of, is_bundle
from meshkit_chaos.history.file_store import BATCH_BYTES, FileStore, read_files, require_content
from meshkit_chaos.history.gate_decision_file_names import decided_at
from meshkit_chaos.history.invocation_records import encode_record, parse_record_name
from meshkit_chaos.history.member_log_archives import bundle_of_logs, log_archive_name
from meshkit_chaos.history.notification_delivery_files import is_delivery
from meshkit_chaos.history.result_import_and_storage import History
from meshkit_chaos.history.run_invalidations import is_mark
from meshkit_chaos.history.stored_files import StoredFiles, dropped_marker, find_damage, parse_lost_marker


@dataclass(frozen=True, slots=True, kw_only=True)
class TransferReport:
    """The numbers of items that a push or pull of the run history added.

    ``marks`` counts run invalidation records, ``deliveries`` notification records, and ``logs`` invocations with member logs.
    ``repaired``: the names of the damaged files that were replaced. ``refused``: each rejected file's name, with the reason.
    """

    invocations: int = 0
    marks: int = 0
    deliveries: int = 0
    logs: int = 0
    decisions: int = 0
    repaired: tuple[str, ...] = ()
    refused: tuple[tuple[str, str], ...] = ()

    @classmethod
    def count(cls, names: Collection[str], rejected: Iterable[tuple[str, str]], repaired: Iterable[str] = ()) -> TransferReport:
        return cls(
            invocations=len({invocation_of(name) for name in names if is_bundle(name) or parse_record_name(name)}),
            marks=sum(map(is_mark, names)),
            deliveries=sum(map(is_delivery, names)),
            logs=sum(bundle_of_logs(name) is not None for name in names),
            decisions=sum(decided_at(name) is not None for name in names),
            repaired=tuple(repaired),
            refused=tuple(rejected),
        )


def push(history: History, remote: FileStore) -> TransferReport:
    """Upload the files that a remote lacks or has only damaged. Raises HistoryProblem or UsageError."""
    theirs, deliveries = StoredFiles(remote, remote.names()), history.write_deliveries()
    ours = StoredFiles(history.store, history.store.names())
    pruned = history.pruned_invocations()
    bundles = {name for name in ours.known if invocation_of(name) not in pruned}
    unrecorded = filter(None, map(ours.load_record, sorted(bundles - ours.records.keys() - theirs.records.keys())))
    history.store.add(computed := {one.name: encode_record(one) for one in unrecorded})
    sent: list[str] = []
    rejected: list[tuple[str, str]] = []
    repaired: list[str] = []
    names = [
        *computed,
        *_list_result_files(ours, theirs, bundles),
        *sorted(filter(_is_shared, ours.names)),
        *sorted(deliveries),
    ]
    for batch in _read_in_batches(history.store, theirs, names, rejected):
        if new := {name: data for name, data in batch.items() if name not in theirs.names}:
            remote.add(new)
        others = read_files(remote, [name for name in batch if name not in new])
        if intact := {name: batch[name] for name, data in others if find_damage(name, data)}:
            remote.change(intact)
        sent += (name for name in new if not ((record := parse_record_name(name)) and record.bundle in theirs.known))
        repaired += intact
    return TransferReport.count(sent, rejected, repaired)


def _list_result_files(ours: StoredFiles, theirs: StoredFiles, bundles: Iterable[str]) -> Iterator[str]:
    for bundle in sorted(bundles):
        # The first record of a bundle stands, even if another version evaluates the bundle differently.
        yield from (one.name for one in ours.records.get(bundle, ()) if one in theirs.records.get(bundle, [one]))
        if bundle in theirs.dropped:
            continue
        yield from (name for name in (bundle, log_archive_name(bundle)) if name in ours.names)
        if bundle in ours.dropped and bundle in ours.records and bundle not in theirs.known:
            yield dropped_marker(ours.dropped[bundle].name)


def _is_shared(name: str) -> bool:
    return is_mark(name) or any(parse(name) is not None for parse in (decided_at, announced_commit_key, parse_lost_marker))


def _read_in_batches(
    store: FileStore, theirs: StoredFiles, names: Iterable[str], rejected: list[tuple[str, str]]
) -> Iterator[dict[str, bytes]]:
    """Read the intact files that a remote may lack, in batches of limited size. Damaged ones are appended to ``rejected``."""
    batch: dict[str, bytes] = {}
    size = 0
    for name, data in read_files(store, list(names)):
        if name in theirs.names and (not isinstance(data, bytes) or theirs.store.holds(name, data)):
            continue
        if damage := find_damage(name, data):
            rejected.append((name, damage))
            continue
        batch[name] = require_content(data)
        if (size := size + len(batch[name])) >= BATCH_BYTES:
            yield batch
            batch, size = {}, 0
    if batch:
        yield batch
