"""An in-memory history for tests and the gate's self-test, and a view of any history as it was at an earlier time."""

from bisect import insort
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import islice

from msgspec import structs

from meshkit_chaos.history.model import (
    DeployedExecutable,
    HistoryReader,
    PastInvocation,
    PastScenario,
    ResultCell,
    ResultQuery,
)
from meshkit_chaos.history.views.cells import summarise_as_cell

_SortableResult = tuple[int, str, int, PastScenario]
"""A result preceded by its sort key: its time, its invocation and its position."""


class MemoryHistory:
    """An in-memory history reader. A later result for the same invocation and scenario replaces the earlier one."""

    def __init__(
        self,
        invocations: Iterable[PastInvocation] = (),
        scenarios: Iterable[PastScenario] = (),
        pruned: Iterable[PastScenario] = (),
    ) -> None:
        self._pruned = tuple(pruned)
        self._invocations = {one.invocation: one for one in invocations}
        self._scenarios: dict[tuple[str, str], PastScenario] = {}
        self._by_label: dict[tuple[str, str] | None, dict[str, list[_SortableResult]]] = {}
        """Results by a pair of their subject (None: all) and by scenario, oldest first."""
        self._insert_results(scenarios)

    def add(self, invocation: PastInvocation, scenarios: Iterable[PastScenario]) -> None:
        """Add one invocation with its results."""
        self._invocations[invocation.invocation] = invocation
        self._insert_results(scenarios)

    def _insert_results(self, scenarios: Iterable[PastScenario]) -> None:
        """Store scenario results, and insert them into the sorted indexes by build label and scenario."""
        new = {(result.invocation, result.scenario): result for result in scenarios}
        if any(key in self._scenarios for key in new):  # rare: rebuild all indexes
            new, self._scenarios, self._by_label = self._scenarios | new, {}, {}
        for key, result in new.items():
            self._scenarios[key] = result
            numbered = (result.at, result.invocation, -len(self._scenarios), result)
            for pair in (None, *result.subject.items()):
                insort(self._by_label.setdefault(pair, {}).setdefault(result.scenario, []), numbered)

    def results(self, query: ResultQuery) -> tuple[PastScenario, ...]:
        """Return the matching results, newest first. For equal times, the larger invocation id (a ULID) is newer."""
        lines = min((self._by_label.get(pair, {}) for pair in query.subject.items() or [None]), key=len)
        others = structs.replace(query, scenarios=())
        found: list[_SortableResult] = []
        for name in dict.fromkeys(query.scenarios) or lines:
            found += islice((one for one in reversed(lines.get(name, ())) if matches_query(one[-1], others)), query.newest)
        return tuple(one[-1] for one in sorted(found, reverse=True))

    def known(self) -> tuple[PastScenario, ...]:
        """Return the newest result of every scenario, without its runs."""
        newest = self.results(ResultQuery(newest=1, invalidated=True))
        return tuple(structs.replace(one, runs=()) for one in sorted(newest, key=lambda one: one.scenario))

    def invocations(self, *, since: int | None = None, before: int | None = None) -> tuple[PastInvocation, ...]:
        """Return the invocations that started in a time range, newest first."""
        found = [
            one
            for one in self._invocations.values()
            if (since is None or one.at >= since) and (before is None or one.at < before)
        ]
        return tuple(sorted(found, key=lambda one: (one.at, one.invocation), reverse=True))

    def pruned_failures(self) -> tuple[PastScenario, ...]:
        """Return the failed results whose evidence was pruned from the history, newest first."""
        return newest_of_each(self._pruned, None)

    def newest(self, count: int, *, before: int | None = None) -> tuple[PastInvocation, ...]:
        """Return at most ``count`` invocations that started before the time ``before``, newest first."""
        return self.invocations(before=before)[:count]

    def invocation_times(self) -> tuple[int, ...]:
        return tuple(one.at for one in self.invocations())

    def cells(self, invocations: Sequence[str]) -> tuple[ResultCell, ...]:
        """Return a short summary, for a cell of an overview table, of every scenario result of these invocations."""
        wanted = frozenset(invocations)
        return tuple(summarise_as_cell(one) for one in self._scenarios.values() if one.invocation in wanted)

    def executables(self, invocations: Sequence[str]) -> tuple[DeployedExecutable, ...]:
        """Return each executable that these invocations deployed, once per invocation, newest first."""
        unique = {
            (one.invocation, facts.name, facts.digest): DeployedExecutable(
                invocation=one.invocation,
                at=one.at,
                subject=one.subject,
                name=facts.name,
                digest=facts.digest,
                size=facts.size,
                kind=facts.binary_class,
            )
            for one in self._scenarios.values()
            if one.invocation in invocations
            for run in one.runs[:1]
            for facts in run.executables
        }
        return tuple(sorted(unique.values(), key=lambda one: (one.at, one.invocation, one.name), reverse=True))

    def results_without_runs(self, invocation: str) -> tuple[PastScenario, ...]:
        found = self.invocation(invocation)
        return tuple(structs.replace(one, runs=()) for one in found[1]) if found is not None else ()

    def invocation(self, name: str) -> tuple[PastInvocation, tuple[PastScenario, ...]] | None:
        """Return the invocation with this id and all its scenario results, or None if it is unknown."""
        if name not in self._invocations:
            return None
        return self._invocations[name], tuple(one for one in self._scenarios.values() if one.invocation == name)

    def invocation_of_run(self, run: str) -> str | None:
        holding = (one.invocation for one in self._scenarios.values() if any(run == held.run for held in one.runs))
        return next(holding, None)


def newest_of_each(results: Iterable[PastScenario], count: int | None) -> tuple[PastScenario, ...]:
    """Return at most ``count`` results per scenario, newest first. Results of one invocation keep their order."""
    found = sorted(results, key=lambda result: (result.at, result.invocation), reverse=True)
    if count is None:
        return tuple(found)
    kept, seen = [], dict.fromkeys((result.scenario for result in found), 0)
    for result in found:
        seen[result.scenario] += 1
        if seen[result.scenario] <= count:
            kept.append(result)
    return tuple(kept)


def matches_query(result: PastScenario, query: ResultQuery) -> bool:
    """Return whether a result meets every condition of a query, apart from its limit on the number of results."""
    return (
        (not query.scenarios or result.scenario in query.scenarios)
        and (not query.environment_class or result.environment_class == query.environment_class)
        and query.subject.items() <= result.subject.items()
        and (not query.verdicts or result.verdict in query.verdicts)
        and (query.since is None or result.at >= query.since)
        and (query.before is None or result.at < query.before)
        and (query.invalidated or result.counts)
    )


@dataclass(frozen=True, slots=True)
class HistoryAsOf:
    """A view of a history as it was just before a given time, for replaying decisions."""

    reader: HistoryReader
    before: int

    def results(self, query: ResultQuery) -> tuple[PastScenario, ...]:
        """Return the scenario results that match a query and are older than this view's time, newest first."""
        before = self.before if query.before is None else min(query.before, self.before)
        return self.reader.results(structs.replace(query, before=before))

    def known(self) -> tuple[PastScenario, ...]:
        """Return the newest result of every scenario as of this view's time, without its runs."""
        newest = self.reader.results(ResultQuery(before=self.before, newest=1, invalidated=True))
        return tuple(structs.replace(one, runs=()) for one in newest)

    def invocations(self, *, since: int | None = None, before: int | None = None) -> tuple[PastInvocation, ...]:
        return self.reader.invocations(since=since, before=self.before if before is None else min(before, self.before))

    def pruned_failures(self) -> tuple[PastScenario, ...]:
        """Return the failed results older than this view's time whose evidence was pruned from the history."""
        return tuple(one for one in self.reader.pruned_failures() if one.at < self.before)
