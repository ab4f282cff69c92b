"""Announcements: what a pipeline was about to run for a commit. They show that a result is missing, and may be a failure."""

from pathlib import PurePosixPath

import msgspec
from msgspec import structs

from meshkit_chaos.base.clock import Clock, ulid_time
from meshkit_chaos.base.errors import ChaosError
from meshkit_chaos.gate.decision.evidence import Announcement
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.files.announcements import FOLDER, announced_commit_key, announcement_name, verify_announcement_file
from meshkit_chaos.history.files.bundles import commit_key
from meshkit_chaos.history.retry import HistoryAway
from meshkit_chaos.history.stores.folder import Store
from meshkit_chaos.slo.json_codec import decode, encode


def store_announcement(store: Store, announcement: Announcement, clock: Clock) -> None:
    """Store an announcement. Raises ChaosError."""
    data = encode(announcement)
    store.add({announcement_name(data, announcement.commit, clock): data})


def read_announcements(store: Store, subject: Subject, *, now: int) -> tuple[Announcement, ...]:
    """Return the announcements of a build's commit until ``now``, newest first."""
    commit = subject.full_hash or subject.commit
    try:
        names = store.names(FOLDER) if commit else ()
    except HistoryAway as error:
        return (Announcement(commit=commit, at=now, problem=f"the announcements cannot be read: {error.message}"),)
    except ChaosError:  # a gate that may not list the store says so in a note
        return ()
    key = commit_key(commit)
    dated = sorted((ulid_time(PurePosixPath(name).name), name) for name in names if announced_commit_key(name) == key)
    found = (_read_file(store, name, commit, at) for at, name in reversed(dated) if at <= now)
    return tuple(announcement for announcement in found if subject.is_commit(announcement.commit))


def _read_file(store: Store, name: str, commit: str, at: int) -> Announcement:
    try:
        return structs.replace(decode(verify_announcement_file(name, store.read(name)), Announcement), at=at)
    except (ChaosError, msgspec.MsgspecError, ValueError) as error:
        return Announcement(commit=commit, at=at, problem=f"an announcement cannot be read: {error}")
