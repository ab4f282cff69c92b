"""Announcements: what a pipeline was about to run for a commit. They show that a result is missing, and may be a failure."""

from collections.abc import Sequence
from fnmatch import fnmatchcase
from functools import cached_property
from pathlib import PurePosixPath

import msgspec
from msgspec import Struct, structs

from meshkit_chaos.base.clock import Clock, ulid_time
from meshkit_chaos.base.errors import ChaosError
from meshkit_chaos.gate.policy.nightly import CLOCK_TOLERANCE
from meshkit_chaos.gate.policy.required import Place
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.files.announcements import FOLDER, announced_commit_key, announcement_name, verify_announcement_file
from meshkit_chaos.history.files.bundles import commit_key
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.history.retry import HistoryAway
from meshkit_chaos.history.stores.folder import Store
from meshkit_chaos.scenario.owners import have_common_name
from meshkit_chaos.slo.json_codec import decode, encode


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
    """Why it is unknown what ran. The announcement then covers every scenario and place."""


def store_announcement(store: Store, announcement: Announcement, clock: Clock) -> None:
    """Store an announcement. Raises ChaosError."""
    data = encode(announcement)
    store.add({announcement_name(data, announcement.commit, clock): data})


class Announcements:
    """The announcements of a build's commit until ``now``."""

    def __init__(self, store: Store | None, subject: Subject, *, now: int) -> None:
        self._store, self._subject, self._now = store, subject, now
        self._commit = subject.full_hash or subject.commit

    @cached_property
    def all(self) -> list[Announcement]:
        """The announcements, newest first."""
        try:
            names = self._store.names(FOLDER) if self._store is not None and self._commit else ()
        except HistoryAway as error:
            return [
                Announcement(commit=self._commit, at=self._now, problem=f"the announcements cannot be read: {error.message}")
            ]
        except ChaosError:  # a gate that may not list the store says so in a note
            return []
        key = commit_key(self._commit)
        dated = sorted((ulid_time(PurePosixPath(name).name), name) for name in names if announced_commit_key(name) == key)
        found = (self._read_file(name, at) for at, name in reversed(dated) if at <= self._now)
        return [announcement for announcement in found if self._subject.is_commit(announcement.commit)]

    def date(self, result: PastScenario) -> int:
        """Return the time of the announcement that a result answers, or else its own.

        So a pipeline never answers for a later one or a later attempt, and its runner's clock hardly matters.
        """
        own = [one.at for one in self.all if one.ci_run and one.ci_run == result.context.ci_run]
        ahead = (at for at in own[-1:] if at <= result.at + CLOCK_TOLERANCE.ns)
        return next((at for at in own if at <= result.at), None) or next(ahead, result.at)

    def _read_file(self, name: str, at: int) -> Announcement:
        assert self._store is not None
        try:
            return structs.replace(decode(verify_announcement_file(name, self._store.read(name)), Announcement), at=at)
        except (ChaosError, msgspec.MsgspecError, ValueError) as error:
            return Announcement(commit=self._commit, at=at, problem=f"an announcement cannot be read: {error}")
