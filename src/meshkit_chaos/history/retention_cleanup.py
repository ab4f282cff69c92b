"""Pruning of a history: removal of the index entries and files that the retention rules no longer keep.

A pruned invocation is not imported again, and its files stay only if another invocation needs them. The index is changed first,
so an interrupted prune leaves unreferenced files, but never an index that refers to missing ones.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

import sqlalchemy as sa

from meshkit_chaos.history import index_locks_and_writes
from meshkit_chaos.history import index_tables as t
from meshkit_chaos.history.evidence_archives import parse_bundle_name, unpack_bundle
from meshkit_chaos.history.evidence_file_classification import is_continuation
from meshkit_chaos.history.gate_decision_file_names import decided_at, decision_names, used_override
from meshkit_chaos.history.index_reader import load_invocation
from meshkit_chaos.history.member_log_archives import bundle_of_logs, log_archive_name
from meshkit_chaos.history.notification_delivery_files import DeliveryRecord, encode_delivery, is_delivery
from meshkit_chaos.history.result_import_and_storage import History
from meshkit_chaos.history.result_queries import batches
from meshkit_chaos.history.retention_rules import RetentionDecision, RetentionRules, decide_retention
from meshkit_chaos.history.unindexed_files import unindexed_bundles
from meshkit_chaos.slo import Duration

_BATCH_SIZE: Final = 100
"""The number of files that are removed per transaction, while writers wait."""


def plan_prune(history: History, rules: RetentionRules) -> tuple[RetentionDecision, ...]:
    """Return, for each old invocation, whether it would be pruned or why it is kept."""
    return decide_retention(history.invocations(), history.outlines(), rules, now=history.clock.wall_ns())


def find_expired_logs(history: History, keep: Duration) -> tuple[str, ...]:
    """Return the names of the log archives of invocations that are older than ``keep``."""
    oldest = (history.clock.wall_ns() - keep.ns) // 10**6
    named = ((name, bundle_of_logs(name)) for name in history.store.names())
    return tuple(sorted(name for name, bundle in named if bundle is not None and bundle.started_ms < oldest))


def find_expired_decisions(history: History, rules: RetentionRules) -> tuple[str, ...]:
    """Return the file names of old gate decisions. Those that used an override are kept, to count renewals."""
    oldest = history.clock.wall_ns() - max(rules.keep, rules.keep_failing).ns
    return tuple(name for name in decision_names(history.store) if not used_override(name) and (decided_at(name) or 0) < oldest)


def remove_files(history: History, names: Iterable[str]) -> int:
    """Remove those of the named files that still exist, and return their number.

    The index does not refer to these files, so no writer has to wait.
    """
    existing = history.store.names() & set(names)
    for name in existing:
        history.store.remove(name)
    return len(existing)


def prune_invocations(history: History, expired: Iterable[RetentionDecision]) -> int:
    """Remove invocations from the index, delete the files that are no longer needed, and return the number of files."""
    # Each invocation takes one lock, and all PostgreSQL sessions share a lock table of fixed size.
    for names in batches(sorted({decision.invocation.invocation for decision in expired}), size=100):
        with history.database.writing() as connection:
            index_locks_and_writes.lock_marks_shared(connection)
            for name in names:
                index_locks_and_writes.lock(connection, name)
                known = load_invocation(connection, name)
                failures = [one for one in known[1] if one.verdict == "fail"] if known is not None else []
                index_locks_and_writes.prune(connection, name, at=history.clock.wall_ns(), failures=failures)
    with history.database.writing() as connection:
        index_locks_and_writes.delete_orphaned_rows(connection)
    return _remove_unused_files(history)


def find_expired_deliveries(history: History, rules: RetentionRules) -> tuple[DeliveryRecord, ...]:
    """Return the notification delivery records that are old enough to be pruned from the history.

    These are old superseded records, and whole message threads with nothing pending and no activity for as long as failures are
    kept. Unresolved failures and the last recovery stay, so that the next message gets a key that a tracker has not seen.
    """
    now = history.clock.wall_ns()
    every = history.deliveries()
    cutoff = now - max(rules.keep, rules.keep_failing).ns
    open_states = ("pending", "sending", "ambiguous")
    active = {(one.channel, one.thread) for one in every if one.at >= cutoff or one.state in open_states}
    in_order = sorted((one for one in every if one.state != "superseded"), key=lambda one: (one.at, one.position))
    last = {(one.channel, one.thread): one for one in in_order}
    active |= {thread for thread, one in last.items() if one.occasion in ("first-failure", "still-failing", "changed")}
    recoveries = {one.key for one in last.values() if one.occasion == "recovered"}
    return tuple(
        one
        for one in every
        if ((one.channel, one.thread) not in active and one.key not in recoveries)
        or (one.state == "superseded" and one.at < now - rules.keep.ns)
    )


def remove_deliveries(history: History, old: Iterable[DeliveryRecord]) -> int:
    """Delete these notification delivery records, and the files with earlier states of all others.

    Returns the number of files removed. A record that is pulled again is not sent again, because it is settled.
    """
    keys = [{"gone": one.key} for one in old]
    with history.database.writing() as connection:
        index_locks_and_writes.lock_outbox(connection)
        if keys:
            connection.execute(sa.delete(t.outbox).where(t.outbox.c.key == sa.bindparam("gone")), keys)
    if _is_index_behind(history):
        return 0
    stored = [name for name in history.store.names() if is_delivery(name)]
    current = {encode_delivery(one)[0] for one in history.deliveries()}
    obsolete = [name for name in stored if name not in current]
    for name in obsolete:
        history.store.remove(name)
    return len(obsolete)


def _is_index_behind(history: History) -> bool:
    """Return whether the index lacks stored results, as after a restore. A file that it does not know may then be in use."""
    return bool(unindexed_bundles(history, history.store))


def _remove_unused_files(history: History) -> int:
    """Delete the history's unreferenced reports, and the evidence and log archives that were pruned or superseded.

    Returns the number of files deleted.
    """
    bundles = history.bundles()
    pruned = history.pruned_invocations() - bundles.keys()
    needed, behind = _referenced_documents(history), _is_index_behind(history)
    unused = []
    for name in history.store.names():
        bundle, logs = parse_bundle_name(name), bundle_of_logs(name)
        gone = bundle is not None and (
            bundle.invocation in pruned or _is_superseded(history, name, bundles.get(bundle.invocation, name))
        )
        if logs is not None:  # logs of an earlier state are never read
            gone = logs.invocation in pruned or bundles.get(logs.invocation, logs.name) != logs.name
        if gone or (name.startswith("sha256/") and name not in needed and not behind):
            unused.append(name)
    return sum(
        _remove_if_unreferenced(history, unused[start : start + _BATCH_SIZE]) for start in range(0, len(unused), _BATCH_SIZE)
    )


def _remove_if_unreferenced(history: History, names: Sequence[str]) -> int:
    """Remove the files that the index still does not refer to, while writers are locked out. Returns their number."""
    with history.database.writing() as connection:
        index_locks_and_writes.lock_files_exclusive(connection)
        bundles = history.bundles().values()
        named = {*bundles, *map(log_archive_name, bundles), *_referenced_documents(history)}
        unused = [name for name in names if name not in named]
        for name in unused:
            history.store.remove(name)
    return len(unused)


def _referenced_documents(history: History) -> frozenset[str]:
    """Return the file names of all stored reports, such as ``verdict.json``, that the history's index refers to."""
    return frozenset(f"sha256/{row['digest'][:2]}/{row['digest'][2:]}" for row in history.documents())


def _is_superseded(history: History, name: str, newest: str) -> bool:
    """Return whether the indexed evidence archive ``newest`` contains everything in the archive ``name``.

    An archive with a later state is not superseded, because a writer may be importing it right now.
    """
    return name != newest and is_continuation(
        unpack_bundle(name, history.store.read(name)), unpack_bundle(newest, history.store.read(newest))
    )
