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
from meshkit_chaos.history import writing
from meshkit_chaos.history.bundles import parse_name, unpack
from meshkit_chaos.history.deliveries import is_delivery, read_delivery
from meshkit_chaos.history.evidence import digest, goes_on
from meshkit_chaos.history.file_store import blob_name
from meshkit_chaos.history.index import Derived, Documents, History, no_documents, put_state, read_bundle
from meshkit_chaos.history.index_comparison import IndexDifference, compare
from meshkit_chaos.history.logs import bundle_of_logs, unpack_logs
from meshkit_chaos.history.marking import is_mark, read_mark
from meshkit_chaos.judge.verdict import InvocationVerdict
from meshkit_chaos.slo.codec import decode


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


def verify(history: History) -> CheckReport:
    """Check all stored files, evaluate every bundle again and compare it with the index. Changes nothing."""
    names, known = history.store.names(), history.bundles()
    marks = [name for name in names if is_mark(name)]
    deliveries = [name for name in names if is_delivery(name)]
    differences = list(_differences(history, known))
    problems = [*((name, one.message) for name, one in differences if one.damage), *_wrong_bundles(history, names, known)]
    problems += [*_wrong_marks(history, marks), *_wrong_deliveries(history, deliveries), *_wrong_logs(history, names)]
    documents = history.documents()
    problems += [
        (f"{one['invocation']}/{one['name']}", said)
        for one in documents
        if (said := _wrong_document(history, one["digest"], names))
    ]
    return CheckReport(
        invocations=len(known),
        marks=len(marks),
        documents=len(documents),
        deliveries=len(deliveries),
        problems=tuple(dict.fromkeys(problems)),
        changed=tuple((name, one.message) for name, one in differences if not one.damage),
    )


def _differences(history: History, known: Mapping[str, str]) -> Iterator[tuple[str, IndexDifference]]:
    """Yield each bundle that is unreadable, or whose new evaluation differs from the index, with the difference."""
    verdict_files = {one["invocation"]: one["digest"] for one in history.documents() if one["name"] == "verdict.json"}
    for invocation, bundle in sorted(known.items()):
        try:
            state = read_bundle(bundle, history.store.read(bundle))
        except ChaosError as error:
            yield bundle, IndexDifference(error.message)
            continue
        stored = history.invocation(invocation)
        if stored is None:
            yield bundle, IndexDifference("the invocation was removed from the index during the check")
            continue
        original = _stored_verdict(history, verdict_files[invocation]) if invocation in verdict_files else None
        if difference := compare(stored, (state.invocation, state.scenarios), original):
            yield bundle, difference


def _stored_verdict(history: History, of: str) -> InvocationVerdict | None:
    """Read a stored ``verdict.json``. Returns None for a missing or damaged file, which ``_check_document`` reports."""
    try:
        return decode(history.store.read(f"sha256/{of[:2]}/{of[2:]}"), InvocationVerdict)
    except (ChaosError, msgspec.MsgspecError):
        return None


def _wrong_bundles(history: History, names: frozenset[str], known: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Yield the name and problem of each stored bundle that is wrongly missing from the index.

    Such a bundle is only harmless if it is an earlier state of an indexed invocation, or was left by an interrupted prune.
    """
    thrown_away = history.pruned() - known.keys()
    for name in sorted(names - set(known.values())):
        told = parse_name(name)
        if told is None or told.invocation in thrown_away:
            continue
        try:
            evidence = unpack(name, history.store.read(name))
            if told.invocation not in known:
                yield name, "it is missing from the index; run `history rebuild` to add it"
                continue
            newest = known[told.invocation]
            if not goes_on(evidence, unpack(newest, history.store.read(newest))):
                yield name, "it contradicts the index, or has runs that the index lacks"
        except ChaosError as error:
            yield name, error.message


def _wrong_marks(history: History, names: list[str]) -> Iterator[tuple[str, str]]:
    """Yield the name and problem of each mark file that is damaged or missing from the index."""
    for name in sorted(names):
        try:
            mark = read_mark(name, history.store.read(name))
        except ChaosError as error:
            yield name, error.message
            continue
        if mark.mark not in {row["mark"] for row in history.marks(mark.run)}:
            yield name, "it is missing from the index; run `history rebuild` to add it"


def _wrong_deliveries(history: History, names: list[str]) -> Iterator[tuple[str, str]]:
    """Yield the name and problem of each delivery record that is damaged or newer than the index."""
    known = {one.key: one for one in history.deliveries()}
    for name in sorted(names):
        try:
            delivery = read_delivery(name, history.store.read(name))
        except ChaosError as error:
            yield name, error.message
            continue
        if delivery.key not in known or delivery.rank > known[delivery.key].rank:
            yield name, "this delivery state is missing from the index; run `history rebuild` to add it"


def _wrong_logs(history: History, names: frozenset[str]) -> Iterator[tuple[str, str]]:
    """Yield the name and problem of each unreadable log archive. Missing logs are no problem."""
    for name in sorted(names):
        if bundle_of_logs(name) is not None:
            try:
                unpack_logs(name, history.store.read(name))
            except ChaosError as error:
                yield name, error.message


def _wrong_document(history: History, of: str, names: frozenset[str]) -> str:
    """Describe the problem if a derived document is missing or altered, or return an empty string."""
    name = f"sha256/{of[:2]}/{of[2:]}"
    if name not in names:
        return "the file is missing; run `history rebuild` to regenerate it"
    data = history.store.read(name)
    return "" if blob_name(data) == name else f"the file was altered: its digest is {digest(data)}"


def rebuild(history: History, *, documents: Documents = no_documents) -> CheckReport:
    """Rebuild the index from all stored bundles, marks and delivery records.

    If an invocation has several bundles, the most complete one is used.
    """
    names = history.store.names()
    furthest, problems = _furthest(history, names)
    marks = [name for name in sorted(names) if is_mark(name)]
    deliveries = [name for name in sorted(names) if is_delivery(name)]
    count = 0
    gone = history.bundles().keys() - furthest.keys()
    with history.database.writing() as connection:
        writing.share_files(connection)
        writing.lock(connection, "rebuild")
        writing.own_marks(connection)
        for name in furthest.values():
            try:
                state: Derived = read_bundle(name, history.store.read(name), documents)
                history.store.add({blob_name(data): data for data in state.documents.values()})
                put_state(connection, state)
                count += 1
            except ChaosError as error:
                problems.append((name, error.message))
        writing.hold_outbox(connection)
        for name in (*marks, *deliveries):
            try:
                _put_said(connection, name, history.store.read(name))
            except ChaosError as error:
                problems.append((name, error.message))
    problems += [(name, "its bundle is missing or altered; the index keeps its results") for name in sorted(gone)]
    return CheckReport(invocations=count, marks=len(marks), deliveries=len(deliveries), problems=tuple(problems))


def _put_said(connection: Connection, name: str, data: bytes) -> None:
    """Write a stored mark or delivery record into the index."""
    if is_mark(name):
        writing.put_mark(connection, read_mark(name, data))
    else:
        writing.put_delivery(connection, read_delivery(name, data))


def _furthest(history: History, names: frozenset[str]) -> tuple[dict[str, str], list[tuple[str, str]]]:
    """Return the most complete bundle of each invocation that was not pruned, and the problems with other bundles."""
    thrown_away = history.pruned() - history.bundles().keys()
    furthest: dict[str, str] = {}
    problems: list[tuple[str, str]] = []
    for name in sorted(names):
        told = parse_name(name)
        if told is None or told.invocation in thrown_away:
            continue
        try:
            evidence = unpack(name, history.store.read(name))
            best = furthest.get(told.invocation)
            if best is None or goes_on(unpack(best, history.store.read(best)), evidence):
                furthest[told.invocation] = name
            elif not goes_on(evidence, unpack(best, history.store.read(best))):
                problems.append((name, f"it contradicts {best}, which was used instead"))
        except ChaosError as error:
            problems.append((name, error.message))
    return furthest, problems
