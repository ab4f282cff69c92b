"""Verification of a history's files and index, and rebuilding of the index.

A rebuild is one transaction. An invocation of which nothing can be read stays in the index, and is reported as a problem.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Final

import msgspec

from meshkit_chaos.errors import ChaosError
from meshkit_chaos.history import index_locks_and_writes
from meshkit_chaos.history.bundle_evaluation import DocumentRenderer, no_documents, read_bundle
from meshkit_chaos.history.evidence_archives import invocation_of
from meshkit_chaos.history.file_store import blob_name, blob_path, read_files, require_content
from meshkit_chaos.history.index_consistency_check import IndexDifference, compare_with_index
from meshkit_chaos.history.invocation_records import InvocationRecord, encode_record
from meshkit_chaos.history.notification_delivery_files import is_delivery, read_delivery
from meshkit_chaos.history.pull_status import read_pull_status
from meshkit_chaos.history.result_import_and_storage import History, index_record
from meshkit_chaos.history.run_invalidations import is_mark, read_mark
from meshkit_chaos.history.stored_files import StoredFiles, find_damage, find_damaged_files, find_unsound_bundles, store_intact
from meshkit_chaos.history.unindexed_files import unindexed_bundles, unindexed_marks
from meshkit_chaos.json_codec import decode
from meshkit_chaos.judge.verdict_and_finding_types import InvocationVerdict

_UNINDEXED: Final = "it is missing from the index; run `history rebuild` to add it"


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckReport:
    """The outcome of verifying or rebuilding a history: counts, and a file name and message for each problem.

    ``changed``: intact results that now evaluate differently.
    """

    invocations: int = 0
    marks: int = 0
    documents: int = 0
    deliveries: int = 0
    problems: tuple[tuple[str, str], ...] = ()
    changed: tuple[tuple[str, str], ...] = ()


def verify_history(history: History) -> CheckReport:
    """Check every file, evaluate every bundle again, and compare the results with its record and with the index."""
    files, indexed = StoredFiles(history.store, history.store.names()), history.bundles()
    problems = dict(find_damaged_files(files))
    reports = history.documents()
    lacking = (one for one in reports if blob_path(one["digest"]) not in files.names)
    problems |= {
        f"{one['invocation']}/{one['name']}": "the file is missing; `history rebuild` regenerates it" for one in lacking
    }
    unindexed = (*unindexed_bundles(history, files), *unindexed_marks(history, history.store), *_find_newer_deliveries(history))
    problems = dict.fromkeys(unindexed, _UNINDEXED) | problems
    is_partial = read_pull_status(history.store).is_partial
    problems = dict(find_unsound_bundles(files, indexed.values(), may_be_missing=is_partial)) | problems
    verdicts = {one["invocation"]: blob_path(one["digest"]) for one in reports if one["name"] == "verdict.json"}
    changed: dict[str, str] = {}
    for invocation, bundle in sorted(indexed.items()):
        if bundle not in problems and (found := _compare_bundle(history, files, bundle, verdicts.get(invocation))):
            (problems if found.damage else changed)[bundle] = found.message
    return CheckReport(
        invocations=len(indexed),
        marks=sum(map(is_mark, files.names)),
        documents=len(reports),
        deliveries=sum(map(is_delivery, files.names)),
        problems=tuple(problems.items()),
        changed=tuple(changed.items()),
    )


def _find_newer_deliveries(history: History) -> Iterator[str]:
    known = {one.key: one.rank for one in history.deliveries()}
    for name, data in read_files(history.store, sorted(filter(is_delivery, history.store.names("deliveries")))):
        if not find_damage(name, data):
            delivery = read_delivery(name, require_content(data))
            if delivery.key not in known or delivery.rank > known[delivery.key]:
                yield name


def _compare_bundle(history: History, files: StoredFiles, bundle: str, verdict_file: str | None) -> IndexDifference | None:
    """Return how the index or the record differs from the bundle. Without the bundle, the record is the reference."""
    reference = record = files.read_record(bundle)
    try:
        if bundle in files.bundles and bundle not in files.dropped:
            reference = read_bundle(bundle, history.store.read(bundle), stored=record).record
    except ChaosError as error:
        return IndexDifference(error.message)
    if reference is None:
        return None if bundle in files.lost else IndexDifference("neither the bundle nor its record exists")
    if (indexed := history.invocation(invocation_of(bundle))) is None:
        return None
    original, evaluated = _read_stored_verdict(history, verdict_file), (reference.invocation, reference.scenarios)
    found = compare_with_index(indexed, evaluated, original)
    if not found and record and (found := compare_with_index((record.invocation, record.scenarios), evaluated, original)):
        return IndexDifference(found.message.replace("the index", "the record"), found.damage)
    return found


def _read_stored_verdict(history: History, name: str | None) -> InvocationVerdict | None:
    try:
        return decode(history.store.read(name), InvocationVerdict) if name else None
    except (ChaosError, msgspec.MsgspecError):
        return None


def rebuild_index(history: History, *, documents: DocumentRenderer = no_documents) -> CheckReport:
    """Evaluate every bundle again, and rebuild the records and the index. A record stands in for a bundle that is gone."""
    files, pruned = StoredFiles(history.store, history.store.names()), history.pruned_invocations() - history.bundles().keys()
    problems: dict[str, str] = {}
    best: dict[str, tuple[int, bool, int, str]] = {}
    with history.database.writing() as connection:
        index_locks_and_writes.lock_files_shared(connection)
        index_locks_and_writes.lock(connection, "rebuild")
        index_locks_and_writes.lock_marks_exclusive(connection)
        for name in sorted(name for name in files.known if invocation_of(name) not in pruned):
            record, reports = _evaluate_again(files, name, documents, problems)
            if record and record.rank >= best.setdefault(invocation_of(name), record.rank):
                best[invocation_of(name)] = record.rank
                try:
                    index_record(connection, record, reports)
                except ChaosError as error:
                    problems[name] = error.message
        index_locks_and_writes.lock_outbox(connection)
        for name, data in read_files(history.store, sorted(name for name in files.names if is_mark(name) or is_delivery(name))):
            if damage := find_damage(name, data):
                problems[name] = damage
            elif is_mark(name):
                index_locks_and_writes.put_mark(connection, read_mark(name, require_content(data)))
            else:
                index_locks_and_writes.put_delivery(connection, read_delivery(name, require_content(data)))
    is_partial = read_pull_status(history.store).is_partial
    unsound = find_unsound_bundles(
        StoredFiles.list_results(history.store), history.bundles().values(), may_be_missing=is_partial
    )
    return CheckReport(
        invocations=len(best),
        marks=sum(map(is_mark, files.names)),
        deliveries=sum(map(is_delivery, files.names)),
        problems=tuple((dict(unsound) | problems).items()),
    )


def _evaluate_again(
    files: StoredFiles, bundle: str, documents: DocumentRenderer, problems: dict[str, str]
) -> tuple[InvocationRecord | None, Mapping[str, bytes]]:
    """Replace a bundle's record and reports by those of this version, and return them."""
    record = files.read_record(bundle)
    if record and (bundle in files.dropped or bundle not in files.bundles):
        return record, {}
    try:
        evaluated = read_bundle(bundle, files.store.read(bundle), documents, stored=record)
    except ChaosError as error:
        problems[bundle] = error.message
        return record, {}
    if evaluated.record != record:
        earlier = dict.fromkeys(one.name for one in files.records.get(bundle, ()))
        files.store.change(earlier | {evaluated.record.name: encode_record(evaluated.record)})
    store_intact(files.store, {blob_name(data): data for data in evaluated.documents.values()})
    return evaluated.record, evaluated.documents
