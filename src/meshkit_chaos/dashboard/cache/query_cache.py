"""A caching history reader, because many pages run the same queries.

The reader checks for changes to the history before each query, so pages are never out of date. After an import it reads only
the new data where possible. Threads that need the same kind of query wait for each other instead of all running it.
"""

from __future__ import annotations

import threading
from collections import OrderedDict
from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from typing import Any, Final, Generic, TypeVar

from meshkit_chaos.dashboard.cache.history_versions import HistoryVersions, anything_changed
from meshkit_chaos.history.changed import Changed, Moment
from meshkit_chaos.history.memory import asked, newest_of_each
from meshkit_chaos.history.model import Ask, Built, Cell, InvocationResults, OverviewReader, PastInvocation, PastScenario
from meshkit_chaos.slo.codec import encode

ALL_NEWEST = Ask(newest=1, invalidated=True)
"""The query behind ``known``: the newest result of each scenario."""

Update = Callable[[Any, frozenset[str]], Any]
"""A function that updates a cached value, given the invocations that changed.

It returns None to force a new query.
"""
Part = TypeVar("Part", Cell, Built)

_FEW: Final = 8
"""The number of changed invocations up to which updating a cached value is faster than querying again."""
_CELLS: Final = 200_000
_BUILT: Final = 5_000
"""The maximum number of cached values, across all invocations."""


class CachedReader(OverviewReader):
    """A history reader that caches the query results of another reader until the history changes.

    ``state`` returns a value that changes whenever a query result would. ``changed`` reports which invocations changed.
    """

    def __init__(
        self,
        reader: OverviewReader,
        state: Callable[[], Hashable],
        changed: Callable[[Moment | None], Changed] = anything_changed,
    ) -> None:
        self._reader = reader
        versions = HistoryVersions(state, changed)
        self._known, self._newest, self._results, self._instants, self._invocations, self._heads = (
            AnswerCache(versions, most=most) for most in (1, 64, 6, 1, 8, 8)
        )
        self._cells: InvocationCache[Cell] = InvocationCache(versions, most=_CELLS)
        self._built: InvocationCache[Built] = InvocationCache(versions, most=_BUILT)

    def known(self) -> tuple[PastScenario, ...]:
        known: tuple[PastScenario, ...] = self._known.answer("", self._reader.known, self._known_updated)
        return known

    def _known_updated(self, held: tuple[PastScenario, ...], changed: frozenset[str]) -> tuple[PastScenario, ...] | None:
        """Update the cached newest result of each scenario, or return None if a full query is needed."""
        if len(changed) > _FEW:
            return None
        found = updated_results(held, ALL_NEWEST, {name: self.heads(name) for name in sorted(changed)})
        return None if found is None else tuple(sorted(found, key=lambda one: one.scenario))

    def newest(self, count: int, *, before: int | None = None) -> tuple[PastInvocation, ...]:
        held: tuple[PastInvocation, ...] = self._newest.answer(
            (count, before), lambda: self._reader.newest(count, before=before)
        )
        return held

    def instants(self) -> tuple[int, ...]:
        instants: tuple[int, ...] = self._instants.answer("", self._reader.instants)
        return instants

    def cells(self, invocations: Sequence[str]) -> tuple[Cell, ...]:
        return tuple(self._cells.of(invocations, self._reader.cells))

    def built(self, invocations: Sequence[str]) -> tuple[Built, ...]:
        found = self._built.of(invocations, self._reader.built)
        return tuple(sorted(found, key=lambda one: (one.at, one.invocation, one.name), reverse=True))

    def results(self, ask: Ask) -> tuple[PastScenario, ...]:
        """Return the results that match a query, from the cache where possible.

        Queries for specific scenarios are not cached, because there may be thousands of them.
        """
        if ask.scenarios or ask.newest is None:
            return self._reader.results(ask)
        results: tuple[PastScenario, ...] = self._results.answer(
            encode(ask),
            lambda: self._reader.results(ask),
            lambda held, changed: updated_results(held, ask, self._results_of(changed)) if len(changed) <= _FEW else None,
        )
        return results

    def _results_of(self, changed: frozenset[str]) -> Mapping[str, tuple[PastScenario, ...]]:
        """Load the results of each changed invocation. An invocation that no longer exists has none."""
        found = {name: self.invocation(name) for name in sorted(changed)}
        return {name: whole[1] if whole is not None else () for name, whole in found.items()}

    def invocations(self, *, since: int | None = None, before: int | None = None) -> tuple[PastInvocation, ...]:
        return self._reader.invocations(since=since, before=before)

    def pruned_failures(self) -> tuple[PastScenario, ...]:
        return self._reader.pruned_failures()

    def heads(self, invocation: str) -> tuple[PastScenario, ...]:
        heads: tuple[PastScenario, ...] = self._heads.answer(
            invocation, lambda: self._reader.heads(invocation), _unless_changed(invocation)
        )
        return heads

    def invocation(self, name: str) -> InvocationResults | None:
        """Return an invocation with its results, cached because the Compare page needs the newest ones every time."""
        found: InvocationResults | None = self._invocations.answer(
            name, lambda: self._reader.invocation(name), _unless_changed(name)
        )
        return found

    def invocation_of_run(self, run: str) -> str | None:
        return self._reader.invocation_of_run(run)


def _unless_changed(name: str) -> Update:
    """Return a cache updater that keeps the cached value unless the given invocation changed."""
    return lambda held, changed: None if name in changed else held


def never_updated(held: Any, changed: frozenset[str]) -> None:
    """Return None to force a new query. This is the updater for values that cannot be updated incrementally."""
    del held, changed


class AnswerCache:
    """A least-recently-used cache for one kind of query, whose entries are refreshed when the history changes."""

    def __init__(self, versions: HistoryVersions, *, most: int) -> None:
        self._versions, self._most = versions, most
        self._lock = threading.Lock()
        self._answers: OrderedDict[Hashable, tuple[int, Any]] = OrderedDict()

    def answer(self, key: Hashable, make: Callable[[], Any], extend: Update = never_updated) -> Any:
        """Return the cached value for a key, refreshing it first if the history has changed.

        ``update`` refreshes the old value incrementally. If it cannot, ``load`` computes a new value.
        """
        now = self._versions.now()
        with self._lock:
            version, held = self._answers.get(key, (-1, None))
            if version < now:
                held = self._of_now(version, held, make, extend)
                self._answers[key] = now, held
                while len(self._answers) > self._most:
                    self._answers.popitem(last=False)
            self._answers.move_to_end(key)
            return held

    def _of_now(self, version: int, held: Any, make: Callable[[], Any], extend: Update) -> Any:
        """Update a value cached at ``version`` incrementally if possible, and otherwise load it again."""
        changed = self._versions.since(version) if version >= 0 else None
        found = extend(held, changed) if changed is not None else None
        return make() if found is None else found


class InvocationCache(Generic[Part]):
    """A least-recently-used cache of values grouped by invocation, limited by the total number of values."""

    def __init__(self, versions: HistoryVersions, *, most: int) -> None:
        self._versions, self._most = versions, most
        self._lock = threading.Lock()
        self._version, self._count = 0, 0
        self._held: OrderedDict[str, list[Part]] = OrderedDict()

    def of(self, invocations: Sequence[str], read: Callable[[Sequence[str]], Iterable[Part]]) -> list[Part]:
        """Return the values of the invocations in order, calling ``read`` for invocations that are not cached."""
        now = self._versions.now()
        wanted = list(dict.fromkeys(invocations))
        with self._lock:
            self._move_on(now)
            lacking = [name for name in wanted if name not in self._held]
            if lacking:
                self._take_in(lacking, read(lacking))
            for name in wanted:
                self._held.move_to_end(name)
            found = [one for name in wanted for one in self._held[name]]
            self._let_go()
            return found

    def _move_on(self, now: int) -> None:
        """Drop the entries of invocations that changed, and advance the cache to the given history version."""
        if now <= self._version:
            return
        changed = self._versions.since(self._version)
        for name in list(self._held) if changed is None else changed & self._held.keys():
            self._count -= len(self._held.pop(name))
        self._version = now

    def _take_in(self, names: Sequence[str], values: Iterable[Part]) -> None:
        """Cache the values by invocation. A named invocation without values gets an empty entry."""
        came: dict[str, list[Part]] = {name: [] for name in names}
        for one in values:
            came[one.invocation].append(one)
        self._held.update(came)
        self._count += sum(map(len, came.values()))

    def _let_go(self) -> None:
        """Drop the least recently used invocations until the cache is within its capacity."""
        while self._count > self._most or len(self._held) > self._most:
            self._count -= len(self._held.popitem(last=False)[1])


def updated_results(
    held: Sequence[PastScenario], ask: Ask, changed: Mapping[str, Sequence[PastScenario]]
) -> tuple[PastScenario, ...] | None:
    """Merge the results of changed invocations into the cached newest results of each scenario.

    ``changed`` holds all results of each changed invocation, newest first. Return None if a cached result was pruned or marked
    so that it no longer matches, because an older result that is not cached then takes its place.
    """
    came = [one for several in changed.values() for one in several if asked(one, ask)]
    instants = {(one.invocation, one.scenario): one.at for one in came}
    stayed = [one for one in held if one.invocation not in changed]
    replaced = (one for one in held if one.invocation in changed)
    if any(instants.get((one.invocation, one.scenario)) != one.at for one in replaced):
        return None
    return newest_of_each([*stayed, *came], ask.newest)
