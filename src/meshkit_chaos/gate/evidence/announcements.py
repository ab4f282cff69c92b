"""Announcements: what a pipeline was about to run for a commit. They show that a result is missing, and may be a failure."""

from collections.abc import Iterable, Iterator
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
    try:
        found = [one for one in _read_files(sources.store, sources.commits, now=sources.now) if one.at <= sources.now]
    except HistoryAway as error:
        return (Announcement(commit="", at=sources.now, problem=f"the announcements cannot be read: {error.message}"),)
    except ChaosError:  # a gate that may not list the store says so in a note
        return ()
    # After a squash, only the tree is left.
    return tuple(one for one in found if any(sources.is_same_build(name) for name in (one.commit, one.tree) if name))


def store_report(store: Store, *, commit: str, ci_run: str, clock: Clock) -> None:
    """Answer the newest announcement of a pipeline run. That of an earlier attempt stays open. Raises ChaosError."""
    found = (one for one in _read_files(store, [commit], now=clock.wall_ns()) if not one.answers and one.ci_run == ci_run)
    for own in (one for one in found if ci_run or one.commit == commit):
        store_announcement(store, structs.replace(own, id="", runs=(), problem="", answers=own.id), clock)
        if not own.problem:
            break


def _read_files(store: Store, commits: Iterable[str], *, now: int) -> Iterator[Announcement]:
    """Yield the announcements of some commits and the recent ones of all others, newest first."""
    by_key = {commit_key(commit): commit for commit in commits}
    for name in sorted(store.names(FOLDER), reverse=True):
        ulid, key = PurePosixPath(name).name.partition("-")[0], announced_commit_key(name)
        if key is None or (key not in by_key and ulid_time(ulid) < now - _RECENT.ns):
            continue
        try:
            announcement = decode(verify_announcement_file(name, store.read(name)), Announcement)
        except HistoryAway:
            raise
        except (ChaosError, msgspec.MsgspecError, ValueError) as error:
            # With its name as the pipeline, no report answers it.
            problem = f"an announcement cannot be read: {error}"
            announcement = Announcement(commit=by_key.get(key, ""), at=0, ci_run=name, problem=problem)
        yield structs.replace(announcement, id=ulid, at=ulid_time(ulid))
