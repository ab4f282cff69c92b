"""Repair of a store. Each damaged or missing file is restored from an intact copy, or else given up.

Giving up never loses a known failure: a record outlives its bundle, and a record's name outlives its content.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass

from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.base.files import scratch_directory
from meshkit_chaos.history.files.announcements import announced_commit_key, emptied_announcement
from meshkit_chaos.history.files.bundles import invocation_of
from meshkit_chaos.history.files.inventory import (
    StoredFiles,
    dropped_marker,
    find_damage,
    find_damaged_files,
    find_unsound_bundles,
    lost_marker,
)
from meshkit_chaos.history.files.marks import is_mark
from meshkit_chaos.history.files.records import PASSED, RecordName, encode_record
from meshkit_chaos.history.opening import open_remote_store, shared_git_stores
from meshkit_chaos.history.projects.registry import AREAS_DIRECTORY, ENTRY_NAME
from meshkit_chaos.history.remote.selection import read_pull_status
from meshkit_chaos.history.remote.transfer import open_project_area
from meshkit_chaos.history.store import History
from meshkit_chaos.history.stores.folder import FileStore, read_files
from meshkit_chaos.history.stores.git import GitBranchStore


@dataclass(frozen=True, slots=True)
class Repair:
    """What was done about one file."""

    where: str
    name: str
    action: str


def repair_history(history: History, remote: str) -> Iterator[Repair]:
    """Repair a history and its remote, if it has one, each with the other's intact files."""
    status = read_pull_status(history.store)
    with ExitStack() as stack:
        area = None
        if remote:
            stack.enter_context(shared_git_stores(stack.enter_context(scratch_directory("git"))))
            store = stack.enter_context(open_remote_store(remote))
            yield from _restore_from_commits(store)
            yield from _repair_project_list(store)
            area = stack.enter_context(open_project_area(remote, history, register=False))
            yield from _repair_store(area, history.store)
        yield from _repair_store(history.store, area, may_lack_bundles=status.is_partial)


def _restore_from_commits(store: FileStore) -> Iterator[Repair]:
    """Undo the commits that damaged or deleted files of a history branch, in all projects. Other stores have no commits."""
    if not isinstance(store, GitBranchStore):
        return
    versions: dict[str, list[bytes]] = {}
    for name, data in store.earlier_versions():
        versions.setdefault(name, []).append(data)
    restored: dict[str, bytes | None] = {}
    for name, current in read_files(store, sorted(versions)):
        own = re.sub(rf"^{AREAS_DIRECTORY}/[^/]+/", "", name)
        if find_damage(own, current):
            restored.update((name, data) for data in reversed(versions[name]) if not find_damage(own, data))
    store.change(restored)
    yield from (Repair(store.where, name, "restored from an earlier commit") for name in restored)


def _repair_project_list(store: FileStore) -> Iterator[Repair]:
    """Remove damaged entries from the list of projects. Raises HistoryProblem if several projects depend on that list."""
    names = [name for name in store.names() if name.startswith(f"{AREAS_DIRECTORY}/")]
    entries = sorted(filter(ENTRY_NAME.fullmatch, names))
    if damaged := [name for name, data in read_files(store, entries) if find_damage(name, data)]:
        if len(entries) < len(names):
            raise HistoryProblem(
                f"{store.where}/{damaged[0]} is damaged, so it is unknown which project has which results",
                hint="restore the file from a backup",
            )
        store.change(dict.fromkeys(entries))
        yield from (Repair(store.where, name, "removed; the next push registers the project again") for name in damaged)


def _repair_store(store: FileStore, source: FileStore | None, *, may_lack_bundles: bool = False) -> Iterator[Repair]:
    """Repair one project's files, with intact copies from ``source`` if it has any."""
    files = StoredFiles(store, store.names())
    damaged = dict(find_damaged_files(files))
    missing = set() if may_lack_bundles else set(files.known.difference(files.bundles, files.dropped))
    offered = StoredFiles(source, source.names()) if source else StoredFiles(store, frozenset())
    missing |= {one.name for bundle in files.known - files.records.keys() for one in offered.records.get(bundle, ())}
    found = read_files(offered.store, sorted(offered.names & {*damaged, *missing}))
    restored = {name: data for name, data in found if isinstance(data, bytes) and not find_damage(name, data)}
    store.change(restored)
    yield from (Repair(store.where, name, f"restored from {offered.store.where}") for name in restored)
    changes, actions = _plan_losses(
        StoredFiles(store, store.names()), damaged.keys() - restored.keys(), may_lack_bundles=may_lack_bundles
    )
    store.change(changes)
    yield from (Repair(store.where, name, action) for name, action in actions.items())


def _plan_losses(
    files: StoredFiles, damaged: set[str], *, may_lack_bundles: bool
) -> tuple[dict[str, bytes | None], dict[str, str]]:
    """Return the changes that make a store consistent without its ``damaged`` files, and their descriptions by file."""
    changes = dict[str, bytes | None].fromkeys(damaged)
    actions = {name: "removed; repeat its `history invalidate`" if is_mark(name) else "removed" for name in sorted(damaged)}
    for name in filter(announced_commit_key, damaged):
        changes[emptied_announcement(name)] = b""
        actions[name] = "emptied; its commit stays blocked until two people void it"
    ranks = {one.bundle: (one.rank, one.name) for one in files.read_records(files.known)}
    for bundle in sorted(files.known - ranks.keys()):
        if record := files.load_record(bundle):
            ranks[bundle], changes[record.name] = (record.rank, record.name), encode_record(record)
            actions[record.name] = "computed from its bundle"
            continue
        names = [*files.records.get(bundle, ()), *filter(None, [files.dropped.get(bundle)])]
        changes |= (
            {bundle: None} | {dropped_marker(one.name): None for one in names} | {lost_marker(one.name): b"" for one in names}
        )
        actions[bundle] = f"its record cannot be restored; {_describe_loss(names)}"
    best = {invocation_of(bundle): bundle for bundle in sorted(ranks, key=ranks.__getitem__)}
    unsound = dict(find_unsound_bundles(files, best.values(), may_be_missing=may_lack_bundles))
    missing = set() if may_lack_bundles else set(ranks).difference(files.bundles, files.dropped)
    for bundle in sorted({*unsound, *missing, *damaged} & ranks.keys()):
        changes.pop(bundle, None)  # what is left of it may still help someone
        changes[dropped_marker(ranks[bundle][1])] = b""
        actions[bundle] = "marked as dropped, because there is no intact copy; its record stands"
    return changes, actions


def _describe_loss(names: Sequence[RecordName]) -> str:
    if not names:
        return "it may have been a failure, of an unknown commit, so test your release candidates again"
    return "it had passed" if all(one.outcome == PASSED for one in names) else "it had not passed, so its commit stays blocked"
