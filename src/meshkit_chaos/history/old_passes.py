"""Selection of the old passing invocations that a partial pull still needs.

An old pass can close a gate: it may have passed under a raised limit, or be the only record of a required scenario or of its
limits. It also separates an old failure from recent ones in notifications. The gate and the notifications find such passes by
commit, or among the newest few results, so those are pulled at any age.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from typing import Final

from meshkit_chaos.history.data_model import ResultQuery
from meshkit_chaos.history.evidence_archives import parse_bundle_name
from meshkit_chaos.history.file_store import FileStore
from meshkit_chaos.history.pass_markers import Series, commit_key, find_markers, read_series, series_of
from meshkit_chaos.history.result_import_and_storage import History

NEWEST_RESULTS: Final = 60
"""The number of results that notifications read of a series that still runs."""
EARLIER_RESULTS: Final = 10
"""The number of results before a build's own in which the gate looks for a scenario's limits."""
NEWEST_ON_BRANCH: Final = 30
"""The number of a branch's invocations from which the gate infers the branch's scenarios."""
NEWEST_COMMITS: Final = 30
"""The number of tested commits from which the gate infers whether builds come from its repository."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PassWindow:
    """The passes to pull: those from ``since`` (ns since the epoch) on, and those of ``commits`` at any age.

    Without ``commits``, all commits that were tested from ``since`` on are used.
    """

    since: int
    commits: tuple[str, ...] = ()


class OldPasses:
    """A remote's invocations that started before a window, and that are known to have passed entirely."""

    def __init__(self, remote: FileStore, names: Collection[str], window: PassWindow) -> None:
        self._window = window
        # Of an invocation with several bundles, the crashed state must not arrive without the recovered one.
        states = Counter(bundle.invocation for bundle in map(parse_bundle_name, names) if bundle)
        old = [
            marker
            for name, marker in sorted(find_markers(names).items(), reverse=True)
            if name in names and states[marker.bundle.invocation] == 1 and marker.bundle.started_ms < window.since // 10**6
        ]
        self._series = read_series(remote, old)
        self._markers = [marker for marker in old if marker.digest in self._series]
        self.bundles: Final = frozenset(marker.bundle.name for marker in self._markers)

    def needed_by(self, history: History) -> set[str]:
        """Return the bundles that a history needs, once it has all other invocations and the marks.

        Call this again after importing them, because a pass that turns out to be invalidated needs a replacement.
        """
        known = history.bundles()
        grown = (marker.bundle.name for marker in self._markers if marker.bundle.invocation in known)
        return {*grown, *self._by_commit(history), *self._by_branch(history), *self._by_series(history)}

    def _by_commit(self, history: History) -> Iterator[str]:
        """Yield all passes of the commits to be decided, and one pass of each of the newest commits."""
        recent = {one.subject.get("commit", "") for one in history.invocations(since=self._window.since)}
        decided = {commit_key(commit) for commit in self._window.commits or recent if commit}
        seen = set(map(commit_key, recent))
        for marker in self._markers:
            if marker.commit in decided or (marker.commit not in seen and len(seen) < NEWEST_COMMITS):
                yield marker.bundle.name
            seen.add(marker.commit)

    def _by_branch(self, history: History) -> Iterator[str]:
        """Yield the passes among the newest invocations of each branch."""
        seen = Counter(one.subject.get("branch", "") for one in history.invocations(since=self._window.since))
        for marker in self._markers:
            branches = {series.branch for series in self._series[marker.digest]}
            if any(seen[branch] < NEWEST_ON_BRANCH for branch in branches):
                yield marker.bundle.name
            seen.update(branches)

    def _by_series(self, history: History) -> Iterator[str]:
        """Yield the last passes before the window of each series."""
        recent = Counter(one for result in history.results(ResultQuery(since=self._window.since)) for one in series_of(result))
        invalidated = {one.invocation for one in history.outlines() if not one.counts}
        seen = Counter[Series]()
        for marker in self._markers:
            series = self._series[marker.digest]
            if any(seen[one] < EARLIER_RESULTS or 0 < recent[one] < NEWEST_RESULTS - seen[one] for one in series):
                yield marker.bundle.name
            if marker.bundle.invocation not in invalidated:
                seen.update(series)
