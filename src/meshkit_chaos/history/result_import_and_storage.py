"""The ``History`` class: an index database, a file store, and the operations that add to both.

The index is derived from the stored bundles and marks, so it can be rebuilt. Raises HistoryProblem for evidence that
contradicts what is known of the same invocation, or that a secret leaked into. A bundle is stored before the index refers to
it, and each invocation is indexed in one transaction.
"""

from __future__ import annotations

import tempfile
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType
from typing import TYPE_CHECKING, Final, Literal

from sqlalchemy.engine import Connection

from meshkit_chaos.clock import Clock, ulid
from meshkit_chaos.errors import HistoryProblem, JournalDamaged, UsageError
from meshkit_chaos.history import index_locks_and_writes
from meshkit_chaos.history.data_model import PastInvocation, PastScenario
from meshkit_chaos.history.database import Database
from meshkit_chaos.history.evidence_archives import collect_evidence, is_ulid, pack_bundle, unpack_bundle, write_evidence
from meshkit_chaos.history.evidence_file_classification import INVOCATION_LOG, Evidence, digest, is_continuation
from meshkit_chaos.history.file_store import Store, blob_name
from meshkit_chaos.history.index_reader import IndexReader
from meshkit_chaos.history.member_log_archives import collect_logs, pack_logs, unpack_logs
from meshkit_chaos.history.notification_delivery_files import encode_delivery, latest_by_key, read_delivery
from meshkit_chaos.history.project_identity_and_namespaces import MAIN_AREA
from meshkit_chaos.history.run_invalidations import Mark, encode_mark, read_mark
from meshkit_chaos.json_codec import to_plain_data
from meshkit_chaos.run_journal import events as ev

if TYPE_CHECKING:
    from meshkit_chaos.campaign.result_loader import Results

ImportStatus = Literal["new", "grew", "known", "older", "pruned"]
DocumentRenderer = Callable[["Results"], Mapping[str, bytes]]
TransactionHook = Callable[[Connection, PastInvocation, tuple[PastScenario, ...], ImportStatus], None]
"""A callback for additional writes in an import's transaction, so that both are committed or neither."""


def no_documents(results: Results) -> Mapping[str, bytes]:
    """Return no files. This is the default report renderer, with which an import stores only the raw evidence."""
    del results
    return {}


def no_transaction_hook(*_: object) -> None:
    """Do nothing. This is the default hook for additional writes during an import."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ImportOutcome:
    """The outcome of importing one invocation's results into the run history.

    Status ``older``: the history has a more complete copy. Status ``pruned``: it was pruned, and is not imported again.
    ``bundle`` is the file name of its evidence archive.
    """

    invocation: str
    status: ImportStatus
    bundle: str


@dataclass(frozen=True, slots=True, kw_only=True)
class EvaluatedBundle:
    """An invocation's evidence archive (its name, bytes and files), with the results and reports computed from it."""

    bundle: str
    data: bytes
    evidence: Evidence
    invocation: PastInvocation
    scenarios: tuple[PastScenario, ...]
    documents: Mapping[str, bytes]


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

    def add(
        self, out: Path, *, documents: DocumentRenderer = no_documents, hook: TransactionHook = no_transaction_hook
    ) -> ImportOutcome:
        """Import the results in a directory.

        Importing twice has no effect, and an invocation that has grown replaces its earlier state. ``hook`` is called only for
        new evidence. Raises JournalDamaged if the directory holds no invocation, and HistoryProblem for contradictory evidence
        or a leaked secret.
        """
        evidence = collect_evidence(out)
        if INVOCATION_LOG not in evidence:
            raise JournalDamaged(f"{out} contains no {INVOCATION_LOG}", hint="pass the directory that you used as --out")
        added = self.database.retry(self._import_bundle, evaluate_evidence(evidence, documents), manual=True, hook=hook)
        logs = collect_logs(out, evidence)
        if logs.files and added.status != "older":
            self.store.add(dict([pack_logs(added.bundle, logs)]))
        return added

    def add_logs(self, name: str, data: bytes) -> None:
        """Store an archive of member logs that was pulled from a remote. Raises HistoryProblem if it was altered."""
        unpack_logs(name, data)
        self.store.add({name: data})

    def add_bundle(self, name: str, data: bytes, *, documents: DocumentRenderer = no_documents) -> ImportOutcome:
        """Import an invocation's evidence archive that was pulled from a remote history.

        No notifications are queued, because the first import has done that.
        """
        return self.database.retry(
            self._import_bundle, read_bundle(name, data, documents), manual=False, hook=no_transaction_hook
        )

    def _import_bundle(self, evaluated: EvaluatedBundle, *, manual: bool, hook: TransactionHook) -> ImportOutcome:
        """Store an invocation's evidence archive, and index its results if it is new or has grown.

        Only a ``manual`` import brings back a pruned invocation.
        """
        with self.database.reading(snapshot=False) as connection:
            status = self._classify_import(connection, evaluated, manual=manual)
        if status == "pruned":
            return ImportOutcome(invocation=evaluated.invocation.invocation, status=status, bundle=evaluated.bundle)
        files = {evaluated.bundle: evaluated.data, **{blob_name(data): data for data in evaluated.documents.values()}}
        self.store.add(files)
        with self.database.writing() as connection:
            index_locks_and_writes.lock_invocation(connection, evaluated.invocation.invocation)
            status = self._classify_import(connection, evaluated, manual=manual)
            if manual:
                index_locks_and_writes.unprune(connection, evaluated.invocation.invocation)
            if status in ("new", "grew"):
                index_bundle(connection, evaluated)
                hook(connection, evaluated.invocation, evaluated.scenarios, status)
        if status in ("new", "grew"):
            self.store.add(files)  # a prune may have removed them before they were indexed
        return ImportOutcome(invocation=evaluated.invocation.invocation, status=status, bundle=evaluated.bundle)

    def _classify_import(self, connection: Connection, evaluated: EvaluatedBundle, *, manual: bool) -> ImportStatus:
        """Determine whether an evidence archive is new, known, pruned, or a later or earlier copy of an indexed invocation.

        Raises HistoryProblem if it contradicts the indexed archive.
        """
        name = evaluated.invocation.invocation
        known = index_locks_and_writes.bundle_of(connection, name)
        if known == evaluated.bundle:
            return "known"
        if known is None:
            return "pruned" if not manual and index_locks_and_writes.was_pruned(connection, name) else "new"
        earlier = unpack_bundle(known, self.store.read(known))
        if is_continuation(earlier, evaluated.evidence):
            return "grew"
        if is_continuation(evaluated.evidence, earlier):
            return "older"
        raise HistoryProblem(
            f"invocation {name} differs from the copy that is already in the history: "
            f"{_describe_difference(earlier, evaluated.evidence)}",
            hint="results can only be appended to, so one of the two copies was altered; find out which before you use either",
        )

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
        self.store.add({name: data})
        with self.database.writing() as connection:
            return index_locks_and_writes.put_mark(connection, mark)

    def add_deliveries(self, files: Mapping[str, bytes]) -> None:
        """Import the records of which notifications were sent or are pending.

        This uses one transaction, because a partial import would cause duplicate notifications. Raises HistoryProblem if a
        record was altered.
        """
        latest = latest_by_key(read_delivery(name, data) for name, data in files.items())
        with self.database.writing() as connection:
            index_locks_and_writes.lock_outbox(connection)
            for delivery in latest.values():
                index_locks_and_writes.put_delivery(connection, delivery)
        self.store.add(files)

    def write_deliveries(self, keys: Collection[str] | None = None) -> frozenset[str]:
        """Export the delivery state of notifications from the index to the file store, and return the file names.

        Only the notifications with these ``keys`` are exported, or all if ``keys`` is None.
        """
        files = dict(map(encode_delivery, self.deliveries() if keys is None else self.database.retry(self.deliveries_of, keys)))
        stored = self.store.names() if files and keys is None else frozenset()
        self.store.add({name: data for name, data in files.items() if name not in stored})
        return frozenset(files)


def evaluate_evidence(evidence: Evidence, documents: DocumentRenderer = no_documents) -> EvaluatedBundle:
    """Compute an invocation's results from its log, journals and samples, and pack those files into an archive.

    Raises JournalDamaged or HistoryProblem.
    """
    from meshkit_chaos.campaign.result_loader import read_results, require_fault_plugins  # noqa: PLC0415  # readers need no evaluator
    from meshkit_chaos.history.result_to_stored_values import to_history_values  # noqa: PLC0415  # as above

    with tempfile.TemporaryDirectory(prefix="meshkit-chaos-") as folder:
        write_evidence(evidence, Path(folder))
        results = read_results(Path(folder))
        require_fault_plugins(results.records)
        _reject_leaked_secrets(results)
        invocation, scenarios = to_history_values(results)
        made = documents(results)
    _validate_results(invocation, scenarios)
    bundle, data = pack_bundle(evidence, invocation=invocation.invocation, wall_ns=invocation.at)
    return EvaluatedBundle(
        bundle=bundle, data=data, evidence=evidence, invocation=invocation, scenarios=scenarios, documents=made
    )


def read_bundle(name: str, data: bytes, documents: DocumentRenderer = no_documents) -> EvaluatedBundle:
    """Unpack an invocation's evidence archive and compute its results, checking that it matches its file name.

    Raises JournalDamaged or HistoryProblem.
    """
    evidence = unpack_bundle(name, data)
    if INVOCATION_LOG not in evidence:
        raise HistoryProblem(
            f"the bundle {name} contains no {INVOCATION_LOG}",
            hint="delete this file from the remote or artifact store that it came from",
        )
    evaluated = evaluate_evidence(evidence, documents)
    if evaluated.bundle != name:
        raise HistoryProblem(f"the bundle {name} contains a different invocation; its name should be {evaluated.bundle}")
    return evaluated


def index_bundle(connection: Connection, evaluated: EvaluatedBundle) -> None:
    """Write the invocation, results and list of report files of an evaluated evidence archive into the index database."""
    documents = {name: (digest(data), len(data)) for name, data in evaluated.documents.items()}
    index_locks_and_writes.put_invocation(
        connection, evaluated.invocation, evaluated.scenarios, bundle=evaluated.bundle, documents=documents
    )


def _validate_results(invocation: PastInvocation, scenarios: tuple[PastScenario, ...]) -> None:
    """Raise HistoryProblem for values that this program cannot have produced, because records are untrusted input."""
    for name in (invocation.invocation, *(run.run for one in scenarios for run in one.runs)):
        if not is_ulid(name):
            raise HistoryProblem(f"{name[:80]!r} is not a valid ULID", hint=_FOREIGN_HINT)
    if not 0 <= invocation.at < _MAX_TIME_NS:
        raise HistoryProblem(f"the invocation has an impossible start time: {invocation.at} ns", hint=_FOREIGN_HINT)
    if len({one.scenario for one in scenarios}) < len(scenarios):
        raise HistoryProblem("a scenario is listed twice", hint=_FOREIGN_HINT)
    for leaf in _leaves([to_plain_data(invocation), to_plain_data(scenarios)]):
        if isinstance(leaf, int) and abs(leaf) >= 2**63:
            raise HistoryProblem(f"the results contain a number that does not fit in 63 bits: {leaf:.3e}", hint=_FOREIGN_HINT)
        if isinstance(leaf, str) and "\0" in leaf:
            raise HistoryProblem(f"the results contain a string with a NUL character: {leaf[:80]!r}", hint=_FOREIGN_HINT)


_FOREIGN_HINT: Final = "these results were not written by meshkit-chaos"
_MAX_TIME_NS: Final = 253_402_300_800 * 10**9
"""The year 10000, because bundle names have four digits for the year."""


def _leaves(value: object) -> Iterator[object]:
    """Yield every key and scalar value in nested dicts, lists and tuples."""
    if isinstance(value, dict):
        yield from value
        value = list(value.values())
    if isinstance(value, list | tuple):
        for inner in value:
            yield from _leaves(inner)
    else:
        yield value


def _reject_leaked_secrets(results: Results) -> None:
    """Raise HistoryProblem if a secret leaked into a run's journal or samples."""
    for record in results.records:
        for _, leaked in record.of(ev.SecretLeaked) if record is not None else ():
            if leaked.file.partition("/")[0] in ("journal.jsonl", "samples"):
                raise HistoryProblem(
                    f"the secret {leaked.secret} leaked into {leaked.file}, so these results are not imported",
                    hint="rotate the secret, keep it out of metrics and labels, and delete that results directory",
                )


def _describe_difference(earlier: Evidence, later: Evidence) -> str:
    """Name the first changed, missing and added file between two copies of an invocation's evidence."""
    missing = sorted(earlier.keys() - later.keys())
    added = sorted(later.keys() - earlier.keys())
    changed = sorted(name for name in earlier.keys() & later.keys() if earlier[name] != later[name])
    parts = [f"{what} {names[0]}" for what, names in (("changed:", changed), ("missing:", missing), ("added:", added)) if names]
    return ", ".join(parts)
