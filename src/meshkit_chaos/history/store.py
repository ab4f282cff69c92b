"""The ``History`` class: an index database, a file store, and the operations that add to both.

The index is derived from the stored files, so it can be rebuilt. A bundle and its record are stored before the index refers to
them, and each invocation is indexed in one transaction.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType
from typing import Final, Literal

from sqlalchemy.engine import Connection

from meshkit_chaos.base.clock import Clock, ulid
from meshkit_chaos.base.errors import JournalDamaged, UsageError
from meshkit_chaos.history.files.bundles import INVOCATION_LOG, Evidence, digest, month_of, pack_bundle
from meshkit_chaos.history.files.deliveries import encode_delivery, latest_by_key, read_delivery
from meshkit_chaos.history.files.inventory import StoredFiles, find_damage, store_intact
from meshkit_chaos.history.files.logs import collect_logs, pack_logs
from meshkit_chaos.history.files.marks import Mark, encode_mark, read_mark
from meshkit_chaos.history.files.records import InvocationRecord, decode_record, encode_record, record_name
from meshkit_chaos.history.importing.changes import store_change
from meshkit_chaos.history.importing.damage import collect_results
from meshkit_chaos.history.importing.evaluation import DocumentRenderer, EvaluatedBundle, evaluate_evidence, no_documents
from meshkit_chaos.history.index import writes
from meshkit_chaos.history.index.database import Database
from meshkit_chaos.history.index.reader import IndexReader
from meshkit_chaos.history.projects.identity import MAIN_AREA
from meshkit_chaos.history.stores.folder import Store, blob_name, blob_path, read_files, require_content
from meshkit_chaos.slo.json_codec import decode
from meshkit_chaos.verdict.invocation_log import InvocationStarted

ImportStatus = Literal["new", "grew", "known", "older"]


@dataclass(frozen=True, slots=True, kw_only=True)
class ImportOutcome:
    """The outcome of importing one invocation. With ``grew`` it replaced another copy, and with ``older`` that copy stays.

    ``problem`` describes damage, or a conflict with another copy. The results are stored even so, and close their build's gate.
    """

    invocation: str
    status: ImportStatus
    bundle: str
    problem: str = ""


class History(IndexReader):
    """An open run history, made of an index database and a file store. Use it as a context manager, or close it.

    ``key_area``: the name of this project's part of a shared history or of its remote. It keeps the project's notification keys
    apart from those of other projects.
    """

    def __init__(self, database: Database, store: Store, clock: Clock, *, key_area: str = MAIN_AREA) -> None:
        super().__init__(database)
        self.key_area = key_area
        self.database: Final = database
        self.store: Final = store
        self.clock: Final = clock

    def __enter__(self) -> History:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.close()

    def close(self) -> None:
        self.database.close()

    def add(self, out: Path, *, documents: DocumentRenderer = no_documents) -> ImportOutcome:
        """Import the results in a directory, and replace any damaged files of theirs.

        Importing twice has no effect. Raises JournalDamaged without an invocation, and HistoryProblem for a leaked secret.
        """
        evidence = collect_results(out)
        added = self.database.retry(self._find_stored_copy, evidence)
        added = added or self.database.retry(self._import, evaluate_evidence(evidence, documents, out=out))
        logs = collect_logs(out, evidence)
        if logs.files and added.status != "older":
            store_intact(self.store, dict([pack_logs(added.bundle, logs)]))
        if imported := self.invocation(added.invocation):
            store_change(self.store, imported[1], Path())
        return added

    def has_results(self, out: Path) -> bool:
        """Return whether the index has any copy of the invocation in a results directory."""
        try:
            return self.bundle_of(_read_invocation_id(collect_results(out))) is not None
        except JournalDamaged:
            return False

    def _find_stored_copy(self, evidence: Evidence) -> ImportOutcome | None:
        """Recognise results that are stored whole, without the cost of evaluating them."""
        name = _read_invocation_id(evidence)
        if (known := self.invocation(name)) is None:
            return None
        bundle, _ = pack_bundle(evidence, invocation=name, wall_ns=known[0].at)
        record, reports = record_name(bundle, *known), (blob_path(row["digest"]) for row in self.documents(name))
        files = dict(read_files(self.store, [bundle, record, *reports]))
        if bundle != self.bundle_of(name) or any(find_damage(*file) for file in files.items()):
            return None
        is_whole = not decode_record(record, require_content(files[record])).damage
        return ImportOutcome(invocation=name, status="known", bundle=bundle) if is_whole else None

    def _import(self, evaluated: EvaluatedBundle) -> ImportOutcome:
        record, name = evaluated.record, evaluated.invocation.invocation
        reports = {blob_name(data): data for data in evaluated.documents.values()}
        store_intact(self.store, {record.name: encode_record(record), record.bundle: evaluated.data, **reports})
        with self.database.writing() as connection:
            writes.lock_invocation(connection, name)
            writes.unprune(connection, name)
            other = writes.bundle_of(connection, name)
            if (status := self._compare_copies(record, other)) in ("new", "grew"):
                index_record(connection, record, evaluated.documents)
        if status in ("new", "grew"):
            self.store.add(reports)  # a prune may have removed them before they were indexed
        problem = record.damage
        if not problem and other not in (None, record.bundle):
            problem = StoredFiles.list_results(self.store, month_of(record.bundle)).find_conflict(record.bundle, other)
        return ImportOutcome(invocation=name, status=status, bundle=record.bundle, problem=problem)

    def add_records(self, records: Sequence[InvocationRecord]) -> list[str]:
        """Store and index records from a remote, and return the invocations that changed. No notifications are queued."""
        store_intact(self.store, {one.name: encode_record(one) for one in records})
        changed = []
        with self.database.writing() as connection:
            for record in sorted(records, key=lambda one: one.bundle):  # all writers take the locks in one order
                writes.lock_invocation(connection, name := record.invocation.invocation)
                if self._compare_copies(record, writes.bundle_of(connection, name)) in ("new", "grew"):
                    index_record(connection, record)
                    changed.append(name)
        return changed

    def add_bundle(self, evaluated: EvaluatedBundle) -> None:
        """Store a bundle from a remote, whose record is stored. If the index has that copy, it gets this new evaluation."""
        reports = {blob_name(data): data for data in evaluated.documents.values()}
        store_intact(self.store, {evaluated.bundle: evaluated.data, **reports})
        with self.database.writing() as connection:
            writes.lock_invocation(connection, evaluated.invocation.invocation)
            if writes.bundle_of(connection, evaluated.invocation.invocation) == evaluated.bundle:
                index_record(connection, evaluated.record, evaluated.documents)

    def _compare_copies(self, record: InvocationRecord, indexed: str | None) -> ImportStatus:
        """Return how a record relates to the bundle that the index has of the same invocation."""
        if indexed is None or indexed == record.bundle:
            return "known" if indexed else "new"
        other = StoredFiles.list_results(self.store, month_of(indexed)).load_record(indexed)
        return "grew" if other is None or record.rank > other.rank else "older"

    def mark(self, run: str, *, counts: bool, reason: str, by: str) -> Mark:
        """Mark a run as invalid, or as valid again if ``counts`` is true.

        Raises UsageError for an unknown run or an empty reason.
        """
        if self.invocation_of_run(run) is None:
            if self.invocation(run) is not None:
                raise UsageError(
                    f"{run} is an invocation, not a run", hint=f"`meshkit-chaos history show {run}` lists its runs"
                )
            raise UsageError(f"the history has no run {run}", hint="`meshkit-chaos history show INVOCATION` lists runs")
        if not reason.strip():
            raise UsageError(
                "a reason is required", hint="use --reason to explain why the run is invalid, or why it is valid again"
            )
        mark = Mark(mark=ulid(self.clock), run=run, at=self.clock.wall_ns(), reason=reason.strip(), by=by, counts=counts)
        self.add_mark(*encode_mark(mark))
        return mark

    def add_mark(self, name: str, data: bytes) -> bool:
        """Import a file that marks a run as invalid or as valid again, and return whether it is new.

        Raises HistoryProblem if it was altered.
        """
        mark = read_mark(name, data)
        store_intact(self.store, {name: data})
        with self.database.writing() as connection:
            return writes.put_mark(connection, mark)

    def add_deliveries(self, files: Mapping[str, bytes]) -> None:
        """Import the records of which notifications were sent or are pending.

        This uses one transaction, because a partial import would cause duplicate notifications. Raises HistoryProblem if a
        record was altered.
        """
        latest = latest_by_key(read_delivery(name, data) for name, data in files.items())
        with self.database.writing() as connection:
            writes.lock_outbox(connection)
            for delivery in latest.values():
                writes.put_delivery(connection, delivery)
        self.store.add(files)

    def write_deliveries(self, keys: Collection[str] | None = None) -> frozenset[str]:
        """Export the delivery state of notifications from the index to the file store, and return the file names.

        Only the notifications with these ``keys`` are exported, or all if ``keys`` is None.
        """
        files = dict(map(encode_delivery, self.deliveries() if keys is None else self.database.retry(self.deliveries_of, keys)))
        stored = self.store.names() if files and keys is None else frozenset()
        self.store.add({name: data for name, data in files.items() if name not in stored})
        return frozenset(files)


def _read_invocation_id(evidence: Evidence) -> str:
    return decode(evidence[INVOCATION_LOG].partition(b"\n")[0], InvocationStarted).invocation


def index_record(connection: Connection, record: InvocationRecord, documents: Mapping[str, bytes] | None = None) -> None:
    """Write a record's results, and the list of its reports, into the index."""
    reports = {name: (digest(data), len(data)) for name, data in (documents or {}).items()}
    writes.put_invocation(connection, record.invocation, record.scenarios, bundle=record.bundle, documents=reports)
