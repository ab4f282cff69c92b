"""Pushing to and pulling from the project's part of a remote. Files are only added or repaired, so order is harmless.

Damaged files are rejected by name while the rest is imported. Those that may hide a failure are noted for the gate.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import PurePosixPath
from typing import Final

from msgspec import structs

from meshkit_chaos.base.clock import ulid_time
from meshkit_chaos.base.errors import ChaosError, HistoryProblem, PluginError
from meshkit_chaos.base.logs import logger
from meshkit_chaos.history.files.announcements import announced_commit_key
from meshkit_chaos.history.files.bundles import commit_key, invocation_of, is_bundle, parse_bundle_name
from meshkit_chaos.history.files.changes import changed_commit_key
from meshkit_chaos.history.files.decisions import decided_at, used_override
from meshkit_chaos.history.files.deliveries import is_delivery, select_deliveries
from meshkit_chaos.history.files.inventory import StoredFiles, dropped_marker, find_damage, parse_lost_marker, store_intact
from meshkit_chaos.history.files.logs import bundle_of_logs, log_archive_name
from meshkit_chaos.history.files.marks import is_mark
from meshkit_chaos.history.files.records import InvocationRecord, decode_record, encode_record, parse_record_name
from meshkit_chaos.history.importing.evaluation import DocumentRenderer, no_documents, read_bundle
from meshkit_chaos.history.opening import open_remote_store
from meshkit_chaos.history.projects.identity import (
    MAIN_AREA,
    area_of,
    detect_project,
    new_area_name,
    normalise_repository_url,
)
from meshkit_chaos.history.projects.registry import (
    RemoteArea,
    projects_in_remote,
    register_in_index,
    register_in_remote,
    require_identity,
    warn_about_namesake,
)
from meshkit_chaos.history.remote.selection import (
    UNKNOWN_RESULT,
    Damage,
    PartialPull,
    PullStatus,
    read_pull_status,
    write_pull_status,
)
from meshkit_chaos.history.retry import HistoryAway
from meshkit_chaos.history.store import History
from meshkit_chaos.history.stores.folder import BATCH_BYTES, FileStore, read_files, require_content
from meshkit_chaos.history.stores.git import GitBranchStore


@contextmanager
def open_project_area(remote: str, history: History, *, register: bool) -> Iterator[FileStore]:
    """Open the section (area) of a remote history store that holds this project's results.

    With ``register``, as for a push, the project is registered in the remote. Otherwise, as for a pull, the local history
    records which area it reads.
    """
    local = detect_project()
    with open_remote_store(remote) as store:
        project = structs.replace(
            local, host=isinstance(store, GitBranchStore) and normalise_repository_url(store.url) == local.repository
        )
        registered = projects_in_remote(store)
        require_identity(project, registered, where=store.where, writes=register)
        warn_about_namesake(project, registered)
        registered = register_in_remote(store, project) if register else registered
        if (area := area_of(project, registered)) == MAIN_AREA:
            yield store
            return
        area = area or new_area_name(project)
        if not register and history.key_area == MAIN_AREA:
            register_in_index(history.database, structs.replace(local, remote_area=area))
        yield RemoteArea(store, area)


# Pushing a history to a remote. A push only adds or repairs files, so order and repetition are harmless.
#
# Damaged files are rejected by name while the rest is transferred. The caller reports them and exits with an error.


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
    parsers = (decided_at, announced_commit_key, changed_commit_key, parse_lost_marker)
    return is_mark(name) or any(parse(name) is not None for parse in parsers)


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


_BATCH_SIZE: Final = 100
"""The number of invocations per transaction. Each takes one lock, and PostgreSQL's lock table has a fixed size."""


def pull(
    history: History,
    remote: FileStore,
    *,
    since: int = 0,
    partial: PartialPull | None = None,
    logs: bool = True,
    documents: DocumentRenderer = no_documents,
) -> TransferReport:
    """Import the files that a remote has and the local history lacks, or only those that a ``partial`` pull needs.

    Invocations that started before ``since`` (ns since the epoch) are left out. Raises HistoryProblem.
    """
    is_partial = partial is not None or read_pull_status(history.store).is_partial
    importer = _Importer(history, remote, documents)
    theirs, ours, pruned = importer.theirs, importer.ours, history.pruned_invocations()
    wanted = {
        one.name for one in map(parse_bundle_name, theirs.known) if one and one.invocation not in pruned and one.at >= since
    }
    records = [one for bundle in wanted for one in theirs.records.get(bundle, ())]
    commits = partial.commit_keys(records) if partial else frozenset()
    # An invocation's other copies can have other outcomes, and a copy without a record can be of any build.
    selected = {one.invocation for one in (partial.select_records(records) if partial else records)}
    selected.update(history.bundles())  # the remote may have a later copy, however old the invocation is
    recorded = {one.bundle for one in records if one.invocation in selected}
    write_pull_status(history.store, PullStatus(is_partial=is_partial, failure=f"the pull from {remote.where} did not finish"))
    deliveries = select_deliveries(theirs.names, since=partial.since if partial else 0)
    tested = {one.commit for one in records if one.invocation in selected}
    changes = (name for name in theirs.names if changed_commit_key(name) in tested)
    importer.import_small_files(
        {*deliveries, *changes, *(name for name in theirs.names if _is_needed(name, partial, commits))} - ours.names
    )
    unknown = (wanted - theirs.records.keys() - ours.records.keys()) | importer.import_records(recorded)
    if partial:
        named = {*partial.invocations, *(name for one in partial.digests for name in history.invocations_with_binary(one))}
        own = {one.bundle for one in records if one.commit in commits or one.invocation in named}
        lacking = own - {
            name for name, data in read_files(history.store, sorted(own & ours.bundles)) if not find_damage(name, data)
        }
    else:
        lacking = recorded - ours.bundles
    importer.import_bundles(unknown | lacking.difference(theirs.dropped, ours.dropped))
    history.store.add({dropped_marker(theirs.dropped[name].name): b"" for name in (recorded - unknown) & theirs.dropped.keys()})
    if logs:
        importer.import_small_files(theirs.names & set(map(log_archive_name, importer.downloaded)))
    write_pull_status(
        history.store, PullStatus(is_partial=is_partial, damage=(*importer.damage, *_find_deletions(importer, pruned)))
    )
    return TransferReport.count(importer.added, importer.rejected)


def _find_deletions(importer: _Importer, pruned: Collection[str]) -> Iterator[Damage]:
    """Yield the evidence that a commit deleted from the remote, unless either side still has it."""
    theirs, ours = importer.theirs, importer.ours
    deleted = theirs.store.deleted_names() if isinstance(theirs.store, GitBranchStore | RemoteArea) else frozenset[str]()
    for name in sorted(deleted - ours.names):
        why = f"a commit of {theirs.store.where} deleted {name}"
        if (record := parse_record_name(name)) and record.bundle not in theirs.known and record.invocation not in pruned:
            yield Damage(why, record.commit)
        elif commit := announced_commit_key(name):
            yield Damage(why, commit)


def _is_needed(name: str, partial: PartialPull | None, commits: Collection[str]) -> bool:
    """Return whether a pull needs a file as a mark, an announcement, a decision or the marker of a lost record."""
    since = partial.since if partial else 0
    if name.startswith(("runs/", "records/", "logs/", "dropped/")):  # most names, so this saves time
        return False
    if (at := decided_at(name)) is not None:
        return at >= since or used_override(name)
    if commit := announced_commit_key(name):
        return commit in commits or ulid_time(PurePosixPath(name).name) >= since
    return is_mark(name) or bool(parse_lost_marker(name))


class _Importer:
    """Imports a remote's files into a history, and collects the names of the added and the rejected ones."""

    def __init__(self, history: History, remote: FileStore, documents: DocumentRenderer) -> None:
        self._history, self._documents = history, documents
        self.theirs, self.ours = StoredFiles(remote, remote.names()), StoredFiles(history.store, history.store.names())
        self.added: list[str] = []
        self.downloaded: list[str] = []
        self.rejected: list[tuple[str, str]] = []
        self.damage: list[Damage] = []

    def import_small_files(self, names: Iterable[str]) -> None:
        """Import marks, announcements, changes, decisions, logs and delivery records."""
        deliveries: dict[str, bytes] = {}
        for name, data in self._download(names):
            if is_delivery(name):
                deliveries[name] = data
            elif is_mark(name):
                self._history.add_mark(name, data)
            else:
                self._history.store.add({name: data})
            self.added.append(name)
        if deliveries:
            self._history.add_deliveries(deliveries)

    def import_records(self, bundles: Iterable[str]) -> set[str]:
        """Index the records of these bundles, and return the bundles that have no intact one."""
        indexed = self._history.bundles()
        records = (one for bundle in bundles for one in self.theirs.records[bundle])
        new = {one.name: one for one in records if one.bundle not in self.ours.records or one.invocation not in indexed}
        unread, batch = {one.bundle for one in new.values()}, list[InvocationRecord]()
        for number, (name, data) in enumerate(self._download(new), 1):
            batch.append(decode_record(name, data))
            unread.discard(new[name].bundle)
            if number % _BATCH_SIZE == 0:
                self._add_records(batch)
                batch = []
            if number % 2000 == 0:
                logger.info(f"indexed {number} of {len(new)} records")
        self._add_records(batch)
        return unread

    def import_bundles(self, bundles: Collection[str]) -> None:
        """Evaluate and store bundles. One that cannot be read closes the gate for all builds, unless a record names its own."""
        local = StoredFiles.list_results(self._history.store)
        for number, (name, content) in enumerate(read_files(self.theirs.store, sorted(bundles)), 1):
            record = local.read_record(name)
            try:
                self._import_bundle(name, require_content(content), record)
            except HistoryAway:
                raise
            except ChaosError as error:
                marker = None if record else self.theirs.dropped.get(name)
                why = f"{marker.name} is missing or damaged, and its bundle was dropped" if marker else error.message
                self.rejected.append((name, why))
                commit = commit_key(record.invocation.subject.get("commit", "")) if record else ""
                self.damage.append(Damage(why if record else f"{UNKNOWN_RESULT}: {why}", commit))
            if number % _BATCH_SIZE == 0:
                logger.info(f"evaluated {number} of {len(bundles)} bundles")

    def _import_bundle(self, name: str, data: bytes, record: InvocationRecord | None) -> None:
        try:
            evaluated = read_bundle(name, data, self._documents, stored=record)
        except PluginError:
            if record is None:
                raise
            store_intact(self._history.store, {name: data})  # the machine that wrote the record had the plug-in
        else:
            self._add_records([] if record else [evaluated.record])
            self._history.add_bundle(evaluated)
        self.downloaded.append(name)

    def _add_records(self, records: Sequence[InvocationRecord]) -> None:
        try:
            changed = self._history.add_records(records) if records else []
        except HistoryAway:
            raise
        except HistoryProblem as problem:  # such as a run that two invocations claim; the gate finds what is not indexed
            if len(records) == 1:
                self.rejected.append((records[0].name, problem.message))
            for one in records if len(records) > 1 else ():
                self._add_records([one])
            return
        self.added += (one.name for one in records if one.invocation.invocation in changed)

    def _download(self, names: Iterable[str]) -> Iterator[tuple[str, bytes]]:
        """Yield the intact files."""
        for name, data in read_files(self.theirs.store, sorted(names)):
            if not (why := find_damage(name, data)):
                yield name, require_content(data)
                continue
            self.rejected.append((name, why))
            if is_mark(name) or announced_commit_key(name) or (decided_at(name) and used_override(name)):
                self.damage.append(Damage(why, announced_commit_key(name) or ""))
