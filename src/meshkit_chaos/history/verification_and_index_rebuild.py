"""Verification and rebuilding of a history.

Bundles are checked against their digests, and the index against the bundles.

``rebuild_index`` recreates the index from the bundles, marks and delivery records in one transaction. An invocation whose
bundle is missing or altered stays in the index and is reported as a problem, so evidence is never dropped silently.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

import msgspec
from sqlalchemy.engine import Connection

from meshkit_chaos.errors import ChaosError
from meshkit_chaos.history import index_locks_and_writes
from meshkit_chaos.history.evidence_archives import parse_bundle_name, unpack_bundle
from meshkit_chaos.history.evidence_file_classification import digest, is_continuation
from meshkit_chaos.history.file_store import blob_name
from meshkit_chaos.history.index_consistency_check import IndexDifference, compare_with_index
from meshkit_chaos.history.member_log_archives import bundle_of_logs, unpack_logs
from meshkit_chaos.history.notification_delivery_files import is_delivery, read_delivery
from meshkit_chaos.history.result_import_and_storage import (
    DocumentRenderer,
    EvaluatedBundle,
    History,
    index_bundle,
    no_documents,
    read_bundle,
)
from meshkit_chaos.history.run_invalidations import is_mark, read_mark
from meshkit_chaos.json_codec import decode
from meshkit_chaos.judge.verdict_and_finding_types import InvocationVerdict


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
    """Check all files of a run history, evaluate every evidence archive again, and compare the results with the index.

    Nothing is changed.
    """
    names, known = history.store.names(), history.bundles()
    marks = [name for name in names if is_mark(name)]
    deliveries = [name for name in names if is_delivery(name)]
    differences = list(_find_index_differences(history, known))
    problems = [
        *((name, one.message) for name, one in differences if one.damage),
        *_check_unindexed_bundles(history, names, known),
    ]
    problems += [*_check_marks(history, marks), *_check_deliveries(history, deliveries), *_check_log_archives(history, names)]
    documents = history.documents()
    problems += [
        (f"{one['invocation']}/{one['name']}", problem)
        for one in documents
        if (problem := _check_document(history, one["digest"], names))
    ]
    return CheckReport(
        invocations=len(known),
        marks=len(marks),
        documents=len(documents),
        deliveries=len(deliveries),
        problems=tuple(dict.fromkeys(problems)),
        changed=tuple((name, one.message) for name, one in differences if not one.damage),
    )


def _find_index_differences(history: History, bundles: Mapping[str, str]) -> Iterator[tuple[str, IndexDifference]]:
    """Yield each evidence archive that is unreadable or whose new evaluation differs from the index, with the difference."""
    verdict_files = {one["invocation"]: one["digest"] for one in history.documents() if one["name"] == "verdict.json"}
    for invocation, bundle in sorted(bundles.items()):
        try:
            evaluated = read_bundle(bundle, history.store.read(bundle))
        except ChaosError as error:
            yield bundle, IndexDifference(error.message)
            continue
        stored = history.invocation(invocation)
        if stored is None:
            yield bundle, IndexDifference("the invocation was removed from the index during the check")
            continue
        original = _read_stored_verdict(history, verdict_files[invocation]) if invocation in verdict_files else None
        if difference := compare_with_index(stored, (evaluated.invocation, evaluated.scenarios), original):
            yield bundle, difference


def _read_stored_verdict(history: History, file_digest: str) -> InvocationVerdict | None:
    """Read a stored ``verdict.json``. Returns None for a missing or damaged file, which ``_check_document`` reports."""
    try:
        return decode(history.store.read(f"sha256/{file_digest[:2]}/{file_digest[2:]}"), InvocationVerdict)
    except (ChaosError, msgspec.MsgspecError):
        return None


def _check_unindexed_bundles(history: History, names: frozenset[str], known: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yield the name and problem of each stored evidence archive that is wrongly missing from the history's index.

    Such an archive is only harmless if it is an earlier state of an indexed invocation, or was left by an interrupted prune.
    """
    pruned = history.pruned_invocations() - known.keys()
    for name in sorted(names - set(known.values())):
        parsed = parse_bundle_name(name)
        if parsed is None or parsed.invocation in pruned:
            continue
        try:
            evidence = unpack_bundle(name, history.store.read(name))
            if parsed.invocation not in known:
                yield name, "it is missing from the index; run `history rebuild` to add it"
                continue
            newest = known[parsed.invocation]
            if not is_continuation(evidence, unpack_bundle(newest, history.store.read(newest))):
                yield name, "it contradicts the index, or has runs that the index lacks"
        except ChaosError as error:
            yield name, error.message


def _check_marks(history: History, names: list[str]) -> Iterator[tuple[str, str]]:
    """Yield the name and problem of each run invalidation record that is damaged or missing from the history's index."""
    for name in sorted(names):
        try:
            mark = read_mark(name, history.store.read(name))
        except ChaosError as error:
            yield name, error.message
            continue
        if mark.mark not in {row["mark"] for row in history.marks(mark.run)}:
            yield name, "it is missing from the index; run `history rebuild` to add it"


def _check_deliveries(history: History, names: list[str]) -> Iterator[tuple[str, str]]:
    """Yield the name and problem of each notification delivery record that is damaged or newer than the history's index."""
    known = {one.key: one for one in history.deliveries()}
    for name in sorted(names):
        try:
            delivery = read_delivery(name, history.store.read(name))
        except ChaosError as error:
            yield name, error.message
            continue
        if delivery.key not in known or delivery.rank > known[delivery.key].rank:
            yield name, "this delivery state is missing from the index; run `history rebuild` to add it"


def _check_log_archives(history: History, names: frozenset[str]) -> Iterator[tuple[str, str]]:
    """Yield the name and problem of each unreadable log archive. Missing logs are no problem."""
    for name in sorted(names):
        if bundle_of_logs(name) is not None:
            try:
                unpack_logs(name, history.store.read(name))
            except ChaosError as error:
                yield name, error.message


def _check_document(history: History, file_digest: str, names: frozenset[str]) -> str:
    """Describe the problem if a report file stored under this digest is missing or altered, or return an empty string."""
    name = f"sha256/{file_digest[:2]}/{file_digest[2:]}"
    if name not in names:
        return "the file is missing; run `history rebuild` to regenerate it"
    data = history.store.read(name)
    return "" if blob_name(data) == name else f"the file was altered: its digest is {digest(data)}"


def rebuild_index(history: History, *, documents: DocumentRenderer = no_documents) -> CheckReport:
    """Rebuild the history's index database from its evidence archives, run invalidations and notification records.

    If an invocation has several archives, the most complete one is used.
    """
    names = history.store.names()
    latest, problems = _find_most_complete_bundles(history, names)
    marks = [name for name in sorted(names) if is_mark(name)]
    deliveries = [name for name in sorted(names) if is_delivery(name)]
    count = 0
    gone = history.bundles().keys() - latest.keys()
    with history.database.writing() as connection:
        index_locks_and_writes.lock_files_shared(connection)
        index_locks_and_writes.lock(connection, "rebuild")
        index_locks_and_writes.lock_marks_exclusive(connection)
        for name in latest.values():
            try:
                evaluated: EvaluatedBundle = read_bundle(name, history.store.read(name), documents)
                history.store.add({blob_name(data): data for data in evaluated.documents.values()})
                index_bundle(connection, evaluated)
                count += 1
            except ChaosError as error:
                problems.append((name, error.message))
        index_locks_and_writes.lock_outbox(connection)
        for name in (*marks, *deliveries):
            try:
                _index_mark_or_delivery(connection, name, history.store.read(name))
            except ChaosError as error:
                problems.append((name, error.message))
    problems += [(name, "its bundle is missing or altered; the index keeps its results") for name in sorted(gone)]
    return CheckReport(invocations=count, marks=len(marks), deliveries=len(deliveries), problems=tuple(problems))


def _index_mark_or_delivery(connection: Connection, name: str, data: bytes) -> None:
    """Write a stored file, either a run invalidation record or a notification delivery record, into the index."""
    if is_mark(name):
        index_locks_and_writes.put_mark(connection, read_mark(name, data))
    else:
        index_locks_and_writes.put_delivery(connection, read_delivery(name, data))


def _find_most_complete_bundles(history: History, names: frozenset[str]) -> tuple[dict[str, str], list[tuple[str, str]]]:
    """Return the most complete evidence archive of each invocation that was not pruned, and problems with other archives."""
    pruned = history.pruned_invocations() - history.bundles().keys()
    latest: dict[str, str] = {}
    problems: list[tuple[str, str]] = []
    for name in sorted(names):
        parsed = parse_bundle_name(name)
        if parsed is None or parsed.invocation in pruned:
            continue
        try:
            evidence = unpack_bundle(name, history.store.read(name))
            best = latest.get(parsed.invocation)
            if best is None or is_continuation(unpack_bundle(best, history.store.read(best)), evidence):
                latest[parsed.invocation] = name
            elif not is_continuation(evidence, unpack_bundle(best, history.store.read(best))):
                problems.append((name, f"it contradicts {best}, which was used instead"))
        except ChaosError as error:
            problems.append((name, error.message))
    return latest, problems
