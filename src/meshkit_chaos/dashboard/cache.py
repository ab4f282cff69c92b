"""The dashboard's one cache. Nothing in it is ever updated: ``LiveSources`` replaces the whole cache when an input changes."""

import threading
from collections import OrderedDict
from collections.abc import Callable, Hashable, Sequence
from typing import Final, cast

from meshkit_chaos.history.model import (
    DeployedExecutable,
    InvocationResults,
    OverviewReader,
    PastInvocation,
    PastScenario,
    ResultCell,
    ResultQuery,
)
from meshkit_chaos.slo.json_codec import encode

_CAPACITY: Final = 2048


class Cache:
    """A thread-safe cache of the most recently used values. Threads that need the same value compute it only once."""

    def __init__(self, capacity: int = _CAPACITY) -> None:
        self._capacity = capacity
        self._lock = threading.Lock()
        self._entries: OrderedDict[Hashable, tuple[threading.Lock, list[object]]] = OrderedDict()

    def get[Value](self, key: Hashable, compute: Callable[[], Value]) -> Value:
        """Return the value of a key, and compute it if it is missing. An error is not cached."""
        with self._lock:
            computing, values = self._entries.setdefault(key, (threading.Lock(), []))
            self._entries.move_to_end(key)
            if len(self._entries) > self._capacity:
                self._entries.popitem(last=False)
        with computing:
            if not values:
                values.append(compute())
            return cast("Value", values[0])


class CachedReader(OverviewReader):
    """A reader that caches the queries about all scenarios. Those about one scenario are quick, and too many to keep."""

    def __init__(self, reader: OverviewReader) -> None:
        self._reader = reader
        self._cache = Cache(capacity=48)  # one answer can take megabytes

    def known(self) -> tuple[PastScenario, ...]:
        return self._cache.get("known", self._reader.known)

    def newest(self, count: int, *, before: int | None = None) -> tuple[PastInvocation, ...]:
        return self._cache.get(("newest", count, before), lambda: self._reader.newest(count, before=before))

    def invocation_times(self) -> tuple[int, ...]:
        return self._cache.get("times", self._reader.invocation_times)

    def cells(self, invocations: Sequence[str]) -> tuple[ResultCell, ...]:
        return self._cache.get(("cells", *invocations), lambda: self._reader.cells(invocations))

    def executables(self, invocations: Sequence[str]) -> tuple[DeployedExecutable, ...]:
        return self._cache.get(("executables", *invocations), lambda: self._reader.executables(invocations))

    def results(self, query: ResultQuery) -> tuple[PastScenario, ...]:
        if query.scenarios or query.newest is None:
            return self._reader.results(query)
        return self._cache.get(encode(query), lambda: self._reader.results(query))

    def invocations(self, *, since: int | None = None, before: int | None = None) -> tuple[PastInvocation, ...]:
        return self._cache.get(("between", since, before), lambda: self._reader.invocations(since=since, before=before))

    def pruned_failures(self) -> tuple[PastScenario, ...]:
        return self._cache.get("pruned", self._reader.pruned_failures)

    def results_without_runs(self, invocation: str) -> tuple[PastScenario, ...]:
        return self._reader.results_without_runs(invocation)

    def invocation(self, name: str) -> InvocationResults | None:
        return self._reader.invocation(name)

    def invocation_of_run(self, run: str) -> str | None:
        return self._reader.invocation_of_run(run)
