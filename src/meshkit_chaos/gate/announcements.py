"""Announcements: what a pipeline was about to run for a commit. They show that a result is missing, and may be a failure."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from fnmatch import fnmatchcase
from functools import cache, cached_property
from pathlib import PurePosixPath

import msgspec
from msgspec import Struct, structs

from meshkit_chaos.clock import Clock, ulid_time
from meshkit_chaos.errors import ChaosError
from meshkit_chaos.gate.candidate_build_matching import Subject
from meshkit_chaos.gate.scenario_definition_types import Place
from meshkit_chaos.history.announcement_files import FOLDER, announced_commit_key, announcement_name, verify_announcement_file
from meshkit_chaos.history.evidence_file_classification import commit_key
from meshkit_chaos.history.file_store import Store
from meshkit_chaos.json_codec import decode, encode
from meshkit_chaos.scenario.owner_and_tag_matching import have_common_name


class PlannedRuns(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The runs of one scenario file. Paths start at the repository's root.

    ``scenarios`` and ``tags`` select as they do for ``run``. A place without a path has the environment that the file names.
    """

    file: str
    places: tuple[Place, ...]
    scenarios: tuple[str, ...] = ()
    tags: tuple[str, ...] = ()

    def selects(self, file: str, scenario: str, tags: Sequence[str]) -> bool:
        """Return whether the runs include a scenario."""
        has_id = not self.scenarios or any(fnmatchcase(scenario, pattern) for pattern in self.scenarios)
        return file == self.file and has_id and (not self.tags or have_common_name(self.tags, tags))


class Announcement(Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The statement of the CI run with the URL ``ci_run`` that it tests a commit, made at the time ``at`` in ns."""

    commit: str
    at: int
    ci_run: str = ""
    runs: tuple[PlannedRuns, ...] = ()
    problem: str = ""
    """Why the announcement cannot be read. It then covers every scenario and place."""


def store_announcement(store: Store, announcement: Announcement, clock: Clock) -> None:
    """Store an announcement. Raises ChaosError."""
    data = encode(announcement)
    store.add({announcement_name(data, announcement.commit, clock): data})


class Announcements:
    """The announcements of a build's commit until ``now``. Only those that are requested are read."""

    def __init__(self, store: Store | None, subject: Subject, *, now: int) -> None:
        self._store, self._subject, self._now = store, subject, now
        self._commit = subject.full_hash or subject.commit
        self._read = cache(self._read_file)

    def since(self, start: int) -> Iterator[Announcement]:
        """Yield the announcements that were made from a time on, newest first."""
        if isinstance(self._names, ChaosError):
            yield Announcement(commit=self._commit, at=self._now, problem=self._names.message)
            return
        found = (self._read(name, at) for at, name in self._names if start <= at <= self._now)
        yield from (announcement for announcement in found if self._subject.is_commit(announcement.commit))

    @cached_property
    def _names(self) -> list[tuple[int, str]] | ChaosError:
        """The time and the name of each file that has the commit's key."""
        try:
            names = self._store.names(FOLDER) if self._store is not None and self._commit else ()
        except ChaosError as error:
            return error
        key = commit_key(self._commit)
        own = (name for name in names if announced_commit_key(name) == key)
        return sorted(((ulid_time(PurePosixPath(name).name), name) for name in own), reverse=True)

    def _read_file(self, name: str, at: int) -> Announcement:
        assert self._store is not None
        try:
            return structs.replace(decode(verify_announcement_file(name, self._store.read(name)), Announcement), at=at)
        except (ChaosError, msgspec.MsgspecError, ValueError) as error:
            return Announcement(commit=self._commit, at=at, problem=str(error))
