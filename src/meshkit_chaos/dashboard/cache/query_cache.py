"""A caching history reader, because many pages run the same queries.

The reader checks for changes to the history before each query, so pages are never out of date. After an import it reads only
the new data where possible. Threads that need the same kind of query wait for each other instead of all running it.
"""

from __future__ import annotations

import threading
from collections import OrderedDict
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from typing import Any, Final, Generic, TypeVar

from meshkit_chaos.dashboard.cache.history_change_tracking import HistoryVersions, assume_all_changed
from meshkit_chaos.history.changed_invocation_tracking import ChangeCursor, ChangeSet
from meshkit_chaos.history.data_model import (
    DeployedExecutable,
    InvocationResults,
    OverviewReader,
    PastInvocation,
    PastScenario,
    ResultCell,
    ResultQuery,
)
from meshkit_chaos.history.in_memory import matches_query, newest_of_each
from meshkit_chaos.json_codec import encode

NEWEST_RESULTS_QUERY = ResultQuery(newest=1, invalidated=True)
"""The query behind ``known``: the newest result of each scenario."""

CacheUpdater = Callable[[Any, frozenset[str]], Any]
"""A function that updates a cached value, given the invocations that changed.

It returns None to force a new query.
"""
Part = TypeVar("Part", ResultCell, DeployedExecutable)

_MAX_INCREMENTAL: Final = 8
"""The number of changed invocations up to which updating a cached value is faster than querying again."""
_MAX_CELLS: Final = 200_000
_MAX_BINARIES: Final = 5_000
"""The maximum number of cached values, across all invocations."""


class CachedReader(OverviewReader):
    """A history reader that caches the query results of another reader until the history changes.

    ``state`` returns a value that changes whenever a query result would. ``changed`` reports which invocations changed.
    """

    def __init__(
        self,
        reader: OverviewReader,
        state: Callable[[], Hashable],
        changed: Callable[[ChangeCursor | None], ChangeSet] = assume_all_changed,
    ) -> None:
        self._reader = reader
        versions = HistoryVersions(state, changed)
        self._known, self._newest, self._results, self._times, self._invocations, self._results_without_runs = (
            VersionedCache(versions, capacity=capacity) for capacity in (1, 64, 6, 1, 8, 8)
        )
        self._cells: InvocationCache[ResultCell] = InvocationCache(versions, capacity=_MAX_CELLS)
        self._executables: InvocationCache[DeployedExecutable] = InvocationCache(versions, capacity=_MAX_BINARIES)

    def known(self) -> tuple[PastScenario, ...]:
        """Return the newest result of each scenario, from the cache where possible."""
        known: tuple[PastScenario, ...] = self._known.answer("", self._reader.known, self._update_known)
        return known

    def _update_known(self, cached: tuple[PastScenario, ...], changed: frozenset[str]) -> tuple[PastScenario, ...] | None:
        """Update the cached newest result of each scenario, or return None if a full query is needed."""
        if len(changed) > _MAX_INCREMENTAL:
            return None
        found = merge_changed_results(
            cached, NEWEST_RESULTS_QUERY, {name: self.results_without_runs(name) for name in sorted(changed)}
        )
        return None if found is None else tuple(sorted(found, key=lambda one: one.scenario))

    def newest(self, count: int, *, before: int | None = None) -> tuple[PastInvocation, ...]:
        """Return the ``count`` newest invocations, optionally before a timestamp, from the cache where possible."""
        invocations: tuple[PastInvocation, ...] = self._newest.answer(
            (count, before), lambda: self._reader.newest(count, before=before)
        )
        return invocations

    def invocation_times(self) -> tuple[int, ...]:
        """Return the start times of all invocations, from the cache where possible."""
        times: tuple[int, ...] = self._times.answer("", self._reader.invocation_times)
        return times

    def cells(self, invocations: Sequence[str]) -> tuple[ResultCell, ...]:
        """Return a summary of each scenario result in these invocations, from the cache where possible."""
        return tuple(self._cells.get_or_load(invocations, self._reader.cells))

    def executables(self, invocations: Sequence[str]) -> tuple[DeployedExecutable, ...]:
        """Return the binaries that these invocations deployed, newest first, from the cache where possible."""
        found = self._executables.get_or_load(invocations, self._reader.executables)
        return tuple(sorted(found, key=lambda one: (one.at, one.invocation, one.name), reverse=True))

    def results(self, query: ResultQuery) -> tuple[PastScenario, ...]:
        """Return the results that match a query, from the cache where possible.

        Queries for specific scenarios are not cached, because there may be thousands of them.
        """
        if query.scenarios or query.newest is None:
            return self._reader.results(query)
        results: tuple[PastScenario, ...] = self._results.answer(
            encode(query),
            lambda: self._reader.results(query),
            lambda cached, changed: (
                merge_changed_results(cached, query, self._load_changed_results(changed))
                if len(changed) <= _MAX_INCREMENTAL
                else None
            ),
        )
        return results

    def _load_changed_results(self, changed: frozenset[str]) -> Mapping[str, tuple[PastScenario, ...]]:
        """Load the results of each changed invocation. An invocation that no longer exists has none."""
        found = {name: self.invocation(name) for name in sorted(changed)}
        return {name: entry[1] if entry is not None else () for name, entry in found.items()}

    def invocations(self, *, since: int | None = None, before: int | None = None) -> tuple[PastInvocation, ...]:
        """Return the invocations in a time range, without caching."""
        return self._reader.invocations(since=since, before=before)

    def pruned_failures(self) -> tuple[PastScenario, ...]:
        """Return the failed results whose evidence was pruned, without caching."""
        return self._reader.pruned_failures()

    def results_without_runs(self, invocation: str) -> tuple[PastScenario, ...]:
        """Return an invocation's scenario results without their individual runs, from the cache where possible."""
        results: tuple[PastScenario, ...] = self._results_without_runs.answer(
            invocation, lambda: self._reader.results_without_runs(invocation), _keep_unless_changed(invocation)
        )
        return results

    def invocation(self, name: str) -> InvocationResults | None:
        """Return an invocation with its results, cached because the Compare page needs the newest ones every time."""
        found: InvocationResults | None = self._invocations.answer(
            name, lambda: self._reader.invocation(name), _keep_unless_changed(name)
        )
        return found

    def invocation_of_run(self, run: str) -> str | None:
        """Return the id of the invocation that contains a run, or None, without caching."""
        return self._reader.invocation_of_run(run)


def _keep_unless_changed(invocation: str) -> CacheUpdater:
    """Return a cache updater that keeps the cached value unless the given invocation changed."""
    return lambda cached, changed: None if invocation in changed else cached


def force_reload(cached: Any, changed: frozenset[str]) -> None:
    """Return None to force a new query. This is the updater for values that cannot be updated incrementally."""
    del cached, changed


class VersionedCache:
    """A least-recently-used cache for one kind of query, whose entries are refreshed when the history changes."""

    def __init__(self, versions: HistoryVersions, *, capacity: int) -> None:
        self._versions, self._most = versions, capacity
        self._lock = threading.Lock()
        self._entries: OrderedDict[Hashable, tuple[int, Any]] = OrderedDict()

    def answer(self, key: Hashable, load: Callable[[], Any], update: CacheUpdater = force_reload) -> Any:
        """Return the cached value for a key, refreshing it first if the history has changed.

        ``update`` refreshes the old value incrementally. If it cannot, ``load`` computes a new value.
        """
        now = self._versions.now()
        with self._lock:
            version, value = self._entries.get(key, (-1, None))
            if version < now:
                value = self._refresh(version, value, load, update)
                self._entries[key] = now, value
                while len(self._entries) > self._most:
                    self._entries.popitem(last=False)
            self._entries.move_to_end(key)
            return value

    def _refresh(self, version: int, cached: Any, load: Callable[[], Any], update: CacheUpdater) -> Any:
        """Update a value cached at ``version`` incrementally if possible, and otherwise load it again."""
        changed = self._versions.since(version) if version >= 0 else None
        updated = update(cached, changed) if changed is not None else None
        return load() if updated is None else updated


class InvocationCache(Generic[Part]):
    """A least-recently-used cache of values grouped by invocation, limited by the total number of values."""

    def __init__(self, versions: HistoryVersions, *, capacity: int) -> None:
        self._versions, self._most = versions, capacity
        self._lock = threading.Lock()
        self._version, self._count = 0, 0
        self._held: OrderedDict[str, list[Part]] = OrderedDict()

    def get_or_load(self, invocations: Sequence[str], read: Callable[[Sequence[str]], Iterable[Part]]) -> list[Part]:
        """Return the values of the invocations in order, calling ``read`` for invocations that are not cached."""
        now = self._versions.now()
        wanted = list(dict.fromkeys(invocations))
        with self._lock:
            self._move_on(now)
            missing = [name for name in wanted if name not in self._held]
            if missing:
                self._take_in(missing, read(missing))
            for name in wanted:
                self._held.move_to_end(name)
            found = [one for name in wanted for one in self._held[name]]
            self._let_go()
            return found

    def _move_on(self, version: int) -> None:
        """Drop the entries of invocations that changed, and advance the cache to the given history version."""
        if version <= self._version:
            return
        changed = self._versions.since(self._version)
        for name in list(self._held) if changed is None else changed & self._held.keys():
            self._count -= len(self._held.pop(name))
        self._version = version

    def _take_in(self, names: Sequence[str], values: Iterable[Part]) -> None:
        """Cache the values by invocation. A named invocation without values gets an empty entry."""
        grouped: dict[str, list[Part]] = {name: [] for name in names}
        for value in values:
            grouped[value.invocation].append(value)
        self._held.update(grouped)
        self._count += sum(map(len, grouped.values()))

    def _let_go(self) -> None:
        """Drop the least recently used invocations until the cache is within its capacity."""
        while self._count > self._most or len(self._held) > self._most:
            self._count -= len(self._held.popitem(last=False)[1])


def merge_changed_results(
    cached: Sequence[PastScenario], query: ResultQuery, changed: Mapping[str, Sequence[PastScenario]]
) -> tuple[PastScenario, ...] | None:
    """Merge the results of changed invocations into the cached newest results of each scenario.

    ``changed`` holds all results of each changed invocation, newest first. Return None if a cached result was pruned or marked
    so that it no longer matches, because an older result that is not cached then takes its place.
    """
    incoming = [one for group in changed.values() for one in group if matches_query(one, query)]
    start_times = {(one.invocation, one.scenario): one.at for one in incoming}
    unchanged = [one for one in cached if one.invocation not in changed]
    replaced = (one for one in cached if one.invocation in changed)
    if any(start_times.get((one.invocation, one.scenario)) != one.at for one in replaced):
        return None
    return newest_of_each([*unchanged, *incoming], query.newest)
