"""Pruning of a history: removal of the index entries and files that the retention rules no longer keep.

A pruned invocation is not imported again, and its files stay only if another invocation needs them. The index is changed first,
so an interrupted prune leaves unreferenced files, but never an index that refers to missing ones.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

import sqlalchemy as sa

from meshkit_chaos.history import tables as t
from meshkit_chaos.history import writing
from meshkit_chaos.history.asking import batches
from meshkit_chaos.history.bundles import parse_name, unpack
from meshkit_chaos.history.decisions import decided_at, decision_names, used_override
from meshkit_chaos.history.deliveries import DeliveryRecord, delivery_file, is_delivery
from meshkit_chaos.history.evidence import goes_on
from meshkit_chaos.history.index import History
from meshkit_chaos.history.logs import bundle_of_logs, logs_name
from meshkit_chaos.history.reading import whole_invocation
from meshkit_chaos.history.retention import Fate, RetentionRules, fates
from meshkit_chaos.slo import Duration

_AT_ONCE: Final = 100
"""The number of files that are removed per transaction, while writers wait."""


def plan_prune(history: History, rules: RetentionRules) -> tuple[Fate, ...]:
    """Return, for each old invocation, whether it would be pruned or why it is kept."""
    return fates(history.invocations(), history.outlines(), rules, now=history.clock.wall_ns())


def old_logs(history: History, keep: Duration) -> tuple[str, ...]:
    """Return the names of the log archives of invocations that are older than ``keep``."""
    oldest = (history.clock.wall_ns() - keep.ns) // 10**6
    named = ((name, bundle_of_logs(name)) for name in history.store.names())
    return tuple(sorted(name for name, told in named if told is not None and told.began < oldest))


def old_decisions(history: History, rules: RetentionRules) -> tuple[str, ...]:
    """Return the file names of old gate decisions. Those that used an override are kept, to count renewals."""
    oldest = history.clock.wall_ns() - max(rules.keep, rules.keep_failing).ns
    return tuple(name for name in decision_names(history.store) if not used_override(name) and (decided_at(name) or 0) < oldest)


def forget_files(history: History, old: Iterable[str]) -> int:
    """Remove those of the named files that still exist, and return their number.

    The index does not refer to these files, so no writer has to wait.
    """
    going = history.store.names() & set(old)
    for name in going:
        history.store.remove(name)
    return len(going)


def carry_out(history: History, going: Iterable[Fate]) -> int:
    """Remove invocations from the index, delete the files that are no longer needed, and return the number of files."""
    # Each invocation takes one lock, and all PostgreSQL sessions share a lock table of fixed size.
    for names in batches(sorted({fate.invocation.invocation for fate in going}), size=100):
        with history.database.writing() as connection:
            writing.share_marks(connection)
            for name in names:
                writing.lock(connection, name)
                known = whole_invocation(connection, name)
                failures = [one for one in known[1] if one.verdict == "fail"] if known is not None else []
                writing.prune(connection, name, at=history.clock.wall_ns(), failures=failures)
    with history.database.writing() as connection:
        writing.drop_left_over(connection)
    return _sweep(history)


def old_deliveries(history: History, rules: RetentionRules) -> tuple[DeliveryRecord, ...]:
    """Return the delivery records that no longer need to be kept.

    These are old superseded records, and whole threads with nothing pending and no activity for as long as failures are kept.
    """
    now = history.clock.wall_ns()
    every = history.deliveries()
    forgotten = now - max(rules.keep, rules.keep_failing).ns
    waits = ("pending", "sending", "ambiguous")
    alive = {(one.channel, one.thread) for one in every if one.at >= forgotten or one.state in waits}
    return tuple(
        one
        for one in every
        if (one.channel, one.thread) not in alive or (one.state == "superseded" and one.at < now - rules.keep.ns)
    )


def forget_deliveries(history: History, old: Iterable[DeliveryRecord]) -> int:
    """Delete these delivery records and the earlier states of all others, and return the number of files removed.

    A record that is pulled again is not sent again, because it is settled.
    """
    going = [{"gone": one.key} for one in old]
    with history.database.writing() as connection:
        writing.hold_outbox(connection)
        if going:
            connection.execute(sa.delete(t.outbox).where(t.outbox.c.key == sa.bindparam("gone")), going)
    there = [name for name in history.store.names() if is_delivery(name)]
    current = {delivery_file(one)[0] for one in history.deliveries()}
    idle = [name for name in there if name not in current]
    for name in idle:
        history.store.remove(name)
    return len(idle)


def _sweep(history: History) -> int:
    """Remove unreferenced documents and pruned or superseded bundles and logs, and return their number."""
    bundles = history.bundles()
    thrown_away = history.pruned() - bundles.keys()
    needed = _documents(history)
    idle = []
    for name in history.store.names():
        told, logs = parse_name(name), bundle_of_logs(name)
        gone = told is not None and (
            told.invocation in thrown_away or _superseded(history, name, bundles.get(told.invocation, name))
        )
        if logs is not None:  # logs of an earlier state are never read
            gone = logs.invocation in thrown_away or bundles.get(logs.invocation, logs.name) != logs.name
        if gone or (name.startswith("sha256/") and name not in needed):
            idle.append(name)
    return sum(_removed(history, idle[start : start + _AT_ONCE]) for start in range(0, len(idle), _AT_ONCE))


def _removed(history: History, idle: Sequence[str]) -> int:
    """Remove the files that the index still does not refer to, while writers are locked out. Returns their number."""
    with history.database.writing() as connection:
        writing.own_files(connection)
        bundles = history.bundles().values()
        named = {*bundles, *map(logs_name, bundles), *_documents(history)}
        going = [name for name in idle if name not in named]
        for name in going:
            history.store.remove(name)
    return len(going)


def _documents(history: History) -> frozenset[str]:
    """Return the file names of all derived documents that the index refers to."""
    return frozenset(f"sha256/{row['digest'][:2]}/{row['digest'][2:]}" for row in history.documents())


def _superseded(history: History, name: str, newest: str) -> bool:
    """Return whether the indexed bundle ``newest`` contains all the evidence of another bundle.

    A bundle with a later state is not superseded, because a writer may be importing it right now.
    """
    return name != newest and goes_on(unpack(name, history.store.read(name)), unpack(newest, history.store.read(newest)))
