"""Retention: dropping old bundles with their logs and reports. Records, results and decisions are kept for ever."""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

import sqlalchemy as sa

from meshkit_chaos.history.files.deliveries import DeliveryRecord, is_delivery
from meshkit_chaos.history.files.inventory import StoredFiles, dropped_marker, store_intact, unindexed_bundles
from meshkit_chaos.history.files.logs import bundle_of_logs, log_archive_name
from meshkit_chaos.history.files.records import PASSED, InvocationRecord, encode_record, parse_record_name
from meshkit_chaos.history.index import tables as t
from meshkit_chaos.history.index import writes
from meshkit_chaos.history.index.queries import batches
from meshkit_chaos.history.store import History
from meshkit_chaos.history.stores.folder import blob_path
from meshkit_chaos.slo import Duration


@dataclass(frozen=True, slots=True, kw_only=True)
class RetentionRules:
    """How long bundles and logs are kept. In ``keep_subjects``, an empty value matches any."""

    keep: Duration
    keep_failing: Duration
    keep_logs: Duration
    keep_last: int = 0
    keep_subjects: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class OldBundle:
    """A bundle beyond its retention period. ``kept`` is the reason to keep it even so, or empty."""

    record: InvocationRecord
    kept: str


def find_old_bundles(files: StoredFiles, rules: RetentionRules, *, now: int) -> Iterator[OldBundle]:
    """Yield the old bundles, newest first. One that neither its record nor its content explains is left to a repair."""
    names = {bundle: records[0] for bundle, records in files.records.items()}
    computed = filter(None, map(files.load_record, sorted(files.bundles - names.keys())))
    records = {one.bundle: one for one in computed}
    names |= {bundle: name for bundle, one in records.items() if (name := parse_record_name(one.name))}
    lengths, newer, old = Counter(one.line for one in names.values()), Counter[str](), dict[str, bool]()
    for bundle, name in sorted(names.items(), reverse=True):
        newer[name.line] += 1
        period = rules.keep if name.outcome == PASSED else max(rules.keep, rules.keep_failing)
        if bundle in files.bundles and name.at < now - period.ns:
            # Otherwise clusters that exist for one night would keep everything.
            old[bundle] = lengths[name.line] > 1 and newer[name.line] <= rules.keep_last
    records |= {one.bundle: one for one in files.read_records(old)}
    for bundle, is_last in old.items():
        if record := records.get(bundle) or files.load_record(bundle):
            labels = record.invocation.subject.items()
            reasons = [f"its subject has {key}={value}" for key, value in labels if rules.keep_subjects.get(key) in ("", value)]
            yield OldBundle(record, next(iter(reasons), f"one of the last {rules.keep_last} runs of its scenarios" * is_last))


def find_old_logs(files: StoredFiles, rules: RetentionRules, *, now: int) -> list[str]:
    return [name for name in files.names if (bundle := bundle_of_logs(name)) and bundle.at < now - rules.keep_logs.ns]


def drop_files(files: StoredFiles, records: Collection[InvocationRecord], others: Iterable[str]) -> int:
    """Delete these records' bundles with their logs, and other files. Return the number of deleted files.

    The records and the markers are stored first, so an interruption leaves no bundle missing.
    """
    store_intact(files.store, {one.name: encode_record(one) for one in records})
    gone = {*others, *(name for one in records for name in (one.bundle, log_archive_name(one.bundle)) if name in files.names)}
    files.store.change({dropped_marker(one.name): b"" for one in records} | dict.fromkeys(gone))
    return len(gone)


def drop_reports(history: History) -> int:
    """Delete the reports of dropped bundles, and those that the index does not list. Return their number."""
    dropped = StoredFiles.list_results(history.store).dropped
    listed, bundles = {row["invocation"] for row in history.documents()}, history.bundles()
    with history.database.writing() as connection:
        for names in batches([name for name in listed if bundles.get(name) in dropped]):
            connection.execute(sa.delete(t.artifacts).where(t.artifacts.c.invocation.in_(names)))
    if _is_index_behind(history):
        return 0
    removed = 0
    for names in batches(sorted(history.store.names("sha256") - _list_reports(history)), size=100):
        with history.database.writing() as connection:  # an import may be about to list the same report
            writes.lock_files_exclusive(connection)
            unused = set(names) - _list_reports(history)
            history.store.change(dict.fromkeys(unused))
        removed += len(unused)
    return removed


def _list_reports(history: History) -> frozenset[str]:
    return frozenset(blob_path(row["digest"]) for row in history.documents())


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
        writes.lock_outbox(connection)
        if keys:
            connection.execute(sa.delete(t.outbox).where(t.outbox.c.key == sa.bindparam("gone")), keys)
    if _is_index_behind(history):
        return 0
    obsolete = {name for name in history.store.names("deliveries") if is_delivery(name)} - history.write_deliveries()
    history.store.change(dict.fromkeys(obsolete))
    return len(obsolete)


def _is_index_behind(history: History) -> bool:
    """Return whether the index lacks stored results, as after a restore. A file that it does not know may then be in use."""
    return bool(unindexed_bundles(history, StoredFiles.list_results(history.store)))
