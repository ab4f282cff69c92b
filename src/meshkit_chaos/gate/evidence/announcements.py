"""Announcements: what a pipeline was about to run for a commit. They show that a result is missing, and may be a failure."""

from collections.abc import Collection, Iterator
from pathlib import PurePosixPath
from typing import Final

import msgspec
from msgspec import structs

from meshkit_chaos.base.clock import Clock, ulid_time
from meshkit_chaos.base.errors import ChaosError
from meshkit_chaos.gate.decision.evidence import Announcement
from meshkit_chaos.gate.evidence.sources import Sources
from meshkit_chaos.history.files.announcements import FOLDER, announced_commit_key, announcement_name, verify_announcement_file
from meshkit_chaos.history.files.bundles import commit_key
from meshkit_chaos.history.retry import HistoryAway
from meshkit_chaos.history.stores.folder import Store
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import decode, encode

_RECENT: Final = Duration.parse("10d")
"""How long the announcements of other commits are read. Every pull covers this period."""


def store_announcement(store: Store, announcement: Announcement, clock: Clock) -> None:
    """Store an announcement. Raises ChaosError."""
    data = encode(announcement)
    store.add({announcement_name(data, announcement.commit, clock): data})


def read_announcements(sources: Sources) -> tuple[Announcement, ...]:
    """Return the announcements of a build's commits, and the recent ones of its content, newest first."""
    if sources.store is None or not sources.candidates:
        return ()
    keys, now = set(map(commit_key, sources.commits)), sources.now
    try:
        found = [one for one in _read_files(sources.store, keys, since=now - _RECENT.ns) if one[1].at <= now]
    except HistoryAway as error:
        return (Announcement(commit="", at=now, problem=f"the announcements cannot be read: {error.message}"),)
    except ChaosError:  # a gate that may not list the store says so in a note
        return ()

    def is_own(key: str, announcement: Announcement) -> bool:
        names = filter(None, (announcement.commit, announcement.tree))  # the commit is gone after a squash
        return any(map(sources.is_same_build, names)) if announcement.commit else sources.has_commit_key(key)

    return tuple(announcement for key, announcement in found if is_own(key, announcement))


def store_report(store: Store, *, commit: str, ci_run: str, clock: Clock) -> None:
    """Answer the newest announcement of a pipeline run. That of an earlier attempt stays open. Raises ChaosError."""
    found = (one for _, one in _read_files(store, {commit_key(commit)}, since=clock.wall_ns() - _RECENT.ns))
    for own in (one for one in found if one.ci_run == ci_run and (ci_run or one.commit == commit) and not one.answers):
        store_announcement(store, structs.replace(own, id="", runs=(), problem="", answers=own.id), clock)
        if not own.problem:
            break


def _read_files(store: Store, keys: Collection[str], *, since: int) -> Iterator[tuple[str, Announcement]]:
    """Yield the announcements that are recent or have one of the commit keys, each with its key, newest first."""
    for name in sorted(store.names(FOLDER), reverse=True):
        ulid, key = PurePosixPath(name).name.partition("-")[0], announced_commit_key(name)
        if key is None or (key not in keys and ulid_time(ulid) < since):
            continue
        try:
            announcement = decode(verify_announcement_file(name, store.read(name)), Announcement)
        except HistoryAway:
            raise
        except (ChaosError, msgspec.MsgspecError, ValueError) as error:
            announcement = Announcement(commit="", at=0, problem=f"an announcement cannot be read: {error}")
        yield key, structs.replace(announcement, id=ulid, at=ulid_time(ulid))
