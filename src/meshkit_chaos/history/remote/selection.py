"""Which files a job needs from a remote, and which of them the last pull could not read."""

from collections import Counter
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from typing import Final

import msgspec
from msgspec import Struct

from meshkit_chaos.history.files.bundles import commit_key
from meshkit_chaos.history.files.records import PASSED, RecordName
from meshkit_chaos.history.stores.folder import Store
from meshkit_chaos.slo.json_codec import decode, encode

STREAK_LENGTH: Final = 60
"""The number of results that notifications read of a scenario that did not pass recently."""
LAST_RESULTS: Final = 10
"""The number of older results that are pulled for each outcome of a line. The gate searches ten older failures."""
FAILURE_PERIOD_NS: Final = 14 * 86_400 * 10**9
"""How long before a build's first result the gate searches for every failure of the same system."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PartialPull:
    """A pull of the bundles of one build, and of the records from ``since`` (ns since the epoch) on.

    ``commits`` and ``digests`` name the build. Without them, it is any commit that was tested from ``since`` on.
    """

    since: int = 0
    commits: tuple[str, ...] = ()
    digests: tuple[str, ...] = ()
    invocations: tuple[str, ...] = ()
    """Further invocations whose bundles are pulled."""

    def commit_keys(self, records: Collection[RecordName]) -> frozenset[str]:
        if self.commits or self.digests:
            return frozenset(map(commit_key, self.commits))
        return frozenset(one.commit for one in records if one.at >= self.since)

    def select_records(self, records: Collection[RecordName]) -> Iterator[RecordName]:
        """Yield the recent records, those of the build, and the few older ones that the gate and the notifications read."""
        commits, dated = self.commit_keys(records), sorted(((one.at, one.name, one) for one in records), reverse=True)
        troubled = {one.line for at, _, one in dated if at >= self.since and one.outcome != PASSED}
        first = min((self.since, *(at for at, _, one in dated if one.commit in commits)))
        failures_since = first - FAILURE_PERIOD_NS if self.commits else 0
        lines, outcomes = Counter[str](), Counter[tuple[str, str]]()
        for at, _, one in dated:
            lines[one.line] += 1
            outcomes[one.line, one.outcome] += one.outcome == PASSED or at < failures_since
            is_in_streak = one.line in troubled and lines[one.line] <= STREAK_LENGTH
            if at >= self.since or one.commit in commits or is_in_streak or outcomes[one.line, one.outcome] <= LAST_RESULTS:
                yield one


UNKNOWN_RESULT: Final = "a stored result cannot be read, and may be a failure of any build"
_FOLDER: Final = "pulls"
_NAME: Final = f"{_FOLDER}/last.json"


class Damage(Struct, frozen=True):
    """A file that cannot be read, and may hide a failure. It concerns the commit with this ``commit_key``, or else all."""

    why: str
    commit: str = ""


class PullStatus(Struct, frozen=True, kw_only=True):
    """``is_partial``: some pull left bundles in the remote. ``failure``: why the last pull did not finish."""

    is_partial: bool = False
    failure: str = ""
    damage: tuple[Damage, ...] = ()


def read_pull_status(store: Store) -> PullStatus:
    if _NAME not in store.names(_FOLDER):
        return PullStatus()
    try:
        return decode(store.read(_NAME), PullStatus)
    except msgspec.MsgspecError, UnicodeDecodeError:
        return PullStatus(is_partial=True, failure=f"{store.where}/{_NAME} is damaged")


def write_pull_status(store: Store, status: PullStatus) -> None:
    store.change({_NAME: encode(status) if status != PullStatus() else None})
