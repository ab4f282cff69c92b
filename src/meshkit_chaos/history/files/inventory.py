"""What a store has of each bundle, and the search for files that are damaged or missing from the index."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from meshkit_chaos.base.errors import ChaosError, HistoryProblem
from meshkit_chaos.history.files import records
from meshkit_chaos.history.files.announcements import announced_commit_key, verify_announcement_file
from meshkit_chaos.history.files.bundles import invocation_of, is_bundle, is_continuation, unpack_bundle
from meshkit_chaos.history.files.changes import changed_commit_key, decode_change
from meshkit_chaos.history.files.decisions import decided_at, verify_decision_file
from meshkit_chaos.history.files.deliveries import is_delivery, read_delivery
from meshkit_chaos.history.files.logs import bundle_of_logs, unpack_logs
from meshkit_chaos.history.files.marks import is_mark, parse_mark_id, read_mark
from meshkit_chaos.history.files.records import InvocationRecord, NewerFormat, RecordName, decode_record, parse_record_name
from meshkit_chaos.history.importing.evaluation import read_bundle
from meshkit_chaos.history.index.reader import IndexReader
from meshkit_chaos.history.projects.registry import ENTRY_NAME, decode_project
from meshkit_chaos.history.retry import HistoryAway
from meshkit_chaos.history.stores.folder import FileStore, Store, blob_name, read_files, require_content

_DROPPED: Final = "dropped"
LOST: Final = "lost"


def dropped_marker(record: str) -> str:
    """Return the name of the empty file that shows that a record's bundle was given up, so that the record stands alone.

    Markers repeat the name of their record, so that its commit and outcome are still known if the record is deleted.
    """
    return _DROPPED + record.removeprefix(records.FOLDER)


def lost_marker(record: str) -> str:
    """Return the name of the empty file that stands for a record which a repair could not restore."""
    return LOST + record.removeprefix(records.FOLDER)


def parse_lost_marker(name: str) -> RecordName | None:
    return _parse_marker(LOST, name)


def _parse_marker(folder: str, name: str) -> RecordName | None:
    return parse_record_name(records.FOLDER + name.removeprefix(folder)) if name.startswith(folder) else None


class StoredFiles:
    """The names of a store's ``bundles``, and by bundle its ``records`` and its markers in ``dropped`` and ``lost``."""

    def __init__(self, store: FileStore, names: frozenset[str]) -> None:
        self.store, self.names = store, names
        self.bundles = frozenset(filter(is_bundle, names))
        self.dropped = {one.bundle: one for name in names if (one := _parse_marker(_DROPPED, name))}
        self.lost = {one.bundle: one for name in names if (one := _parse_marker(LOST, name))}
        self.records: dict[str, list[RecordName]] = {}
        for record in filter(None, map(parse_record_name, names)):
            self.records.setdefault(record.bundle, []).append(record)
        self.known = self.bundles.union(self.records, self.dropped)
        """The bundles of which any trace exists."""

    @classmethod
    def list_results(cls, store: Store, month: str = "") -> StoredFiles:
        """List only the bundles and records of a store, or those of one month, as in ``2026/11``."""
        folders = (f"{folder}/{month}".rstrip("/") for folder in ("runs", records.FOLDER, _DROPPED, LOST))
        return cls(store, frozenset[str]().union(*map(store.names, folders)))

    def read_records(self, bundles: Iterable[str]) -> Iterator[InvocationRecord]:
        """Yield the intact records of these bundles. Raises NewerFormat."""
        names = sorted(one.name for bundle in bundles for one in self.records.get(bundle, ()))
        for name, content in read_files(self.store, names):
            try:
                yield decode_record(name, require_content(content))
            except HistoryAway, NewerFormat:
                raise
            except HistoryProblem:
                continue

    def read_record(self, bundle: str) -> InvocationRecord | None:
        return max(self.read_records([bundle]), key=lambda one: one.rank, default=None)

    def load_record(self, bundle: str) -> InvocationRecord | None:
        """Return a bundle's record, which is computed if no intact one is stored. Return None if neither can be read."""
        if record := self.read_record(bundle):
            return record
        try:
            return read_bundle(bundle, self.store.read(bundle)).record if bundle in self.bundles else None
        except HistoryAway:
            raise
        except ChaosError:
            return None

    def find_conflict(self, bundle: str, other: str) -> str:
        """Describe how two copies of an invocation contradict each other, or return "".

        Evidence is only ever appended to. A copy that is damaged or dropped contradicts nothing, because it is not trusted.
        """
        copies = []
        for name, data in read_files(self.store, [bundle, other]):
            if name in self.dropped or find_damage(name, data) or ((record := self.load_record(name)) and record.damage):
                return ""
            copies.append(unpack_bundle(name, require_content(data)))
        first, second = copies
        if is_continuation(first, second) or is_continuation(second, first):
            return ""
        file = min(name for name in first.keys() | second.keys() if first.get(name) != second.get(name))
        return f"{bundle} contradicts {other}, which is a copy of the same invocation: {file} differs"


def find_damaged_files(files: StoredFiles) -> Iterator[tuple[str, str]]:
    """Yield each file that does not match its name, with the reason. Dropped bundles are not read."""
    for name, data in read_files(files.store, sorted(files.names.difference(files.dropped))):
        if damage := find_damage(name, data):
            yield name, damage


def find_unsound_bundles(
    files: StoredFiles, counted: Iterable[str], *, may_be_missing: bool = False
) -> Iterator[tuple[str, str]]:
    """Yield the bundles that are missing, that arrived damaged, or that contradict one of the ``counted`` ones."""
    best = {invocation_of(name): name for name in counted}
    expected = files.known.union(set(best.values()).difference(files.lost)).difference(files.dropped)
    relevant = [name for name in sorted(expected) if invocation_of(name) in best]
    damage = {one.bundle: one.damage for one in files.read_records(relevant)}
    for name in relevant:
        if name != best[invocation_of(name)]:
            why = files.find_conflict(name, best[invocation_of(name)])
        elif name not in files.bundles and not may_be_missing:
            why = f"the bundle {name} is missing"
        else:
            why = damage.get(name, "") and f"the bundle {name} arrived damaged: {damage[name]}"
        if why:
            yield name, why


def find_damage(name: str, data: bytes | HistoryProblem) -> str:
    """Return why a file is not what its name promises, or "" if it is intact. Raises HistoryAway and NewerFormat."""
    try:
        _check_file(name, require_content(data))
    except HistoryAway, NewerFormat:
        raise
    except HistoryProblem as problem:
        return problem.message
    return ""


def _check_file(name: str, data: bytes) -> None:
    if is_bundle(name):
        unpack_bundle(name, data)
    elif parse_record_name(name):
        decode_record(name, data)
    elif bundle_of_logs(name):
        unpack_logs(name, data)
    elif is_mark(name):
        read_mark(name, data)
    elif is_delivery(name):
        read_delivery(name, data)
    elif decided_at(name) is not None:
        verify_decision_file(name, data)
    elif announced_commit_key(name):
        verify_announcement_file(name, data)
    elif changed_commit_key(name):
        decode_change(name, data)
    elif ENTRY_NAME.fullmatch(name):
        decode_project(data)
    elif name.startswith("sha256/") and blob_name(data) != name:
        raise HistoryProblem(f"the report {name} was altered: its digest differs")


def store_intact(store: FileStore, files: Mapping[str, bytes]) -> None:
    """Store files, and replace any damaged copies of them."""
    if store.add(files) < len(files):
        stored = read_files(store, list(files))
        store.change({name: files[name] for name, data in stored if data != files[name] and find_damage(name, data)})


# Detection of stored bundles and marks that are missing from the index.
#
# This happens after a restore, with a new database next to an old bucket, after a writer was killed, and during a write.


def unindexed_bundles(index: IndexReader, files: StoredFiles) -> list[str]:
    """Return the bundles whose results the index lacks, newest first. A copy that the indexed one outranks is left out."""
    indexed = index.bundles()
    others = sorted(files.known.difference(indexed.values()), reverse=True)
    pruned = index.pruned_invocations() - indexed.keys() if others else frozenset()

    def is_outranked(name: str) -> bool:
        if (counted := indexed.get(invocation_of(name))) is None:
            return False
        record, best = files.load_record(name), files.load_record(counted)
        return record is not None and best is not None and record.rank < best.rank

    return [name for name in others if invocation_of(name) not in pruned and not is_outranked(name)]


def unindexed_marks(index: IndexReader, store: Store) -> list[str]:
    """Return the names of the stored run invalidation records that the history's index lacks. Raises HistoryProblem."""
    stored, known = store.names("marks"), index.mark_ids()
    return sorted(name for name in stored if (mark := parse_mark_id(name)) and mark not in known)
