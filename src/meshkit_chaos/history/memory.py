"""An in-memory history for tests and the gate's self-test, and a view of any history as it was at an earlier time."""

from __future__ import annotations

from bisect import insort
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import islice

from msgspec import structs

from meshkit_chaos.history.cells import cell_of
from meshkit_chaos.history.model import Ask, Built, Cell, HistoryReader, PastInvocation, PastScenario

_Numbered = tuple[int, str, int, PastScenario]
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
        self._lines: dict[tuple[str, str] | None, dict[str, list[_Numbered]]] = {}
        """Results by a pair of their subject (None: all) and by scenario, oldest first."""
        self._keep(scenarios)

    def add(self, invocation: PastInvocation, scenarios: Iterable[PastScenario]) -> None:
        """Add one invocation with its results."""
        self._invocations[invocation.invocation] = invocation
        self._keep(scenarios)

    def _keep(self, scenarios: Iterable[PastScenario]) -> None:
        """Store results, and insert them into the sorted indexes by subject label and scenario."""
        new = {(one.invocation, one.scenario): one for one in scenarios}
        if any(key in self._scenarios for key in new):  # rare: rebuild all indexes
            new, self._scenarios, self._lines = self._scenarios | new, {}, {}
        for key, one in new.items():
            self._scenarios[key] = one
            numbered = (one.at, one.invocation, -len(self._scenarios), one)
            for pair in (None, *one.subject.items()):
                insort(self._lines.setdefault(pair, {}).setdefault(one.scenario, []), numbered)

    def results(self, ask: Ask) -> tuple[PastScenario, ...]:
        """Return the matching results, newest first. For equal times, the larger invocation id (a ULID) is newer."""
        lines = min((self._lines.get(pair, {}) for pair in ask.subject.items() or [None]), key=len)
        others = structs.replace(ask, scenarios=())
        found: list[_Numbered] = []
        for name in dict.fromkeys(ask.scenarios) or lines:
            found += islice((one for one in reversed(lines.get(name, ())) if asked(one[-1], others)), ask.newest)
        return tuple(one[-1] for one in sorted(found, reverse=True))

    def known(self) -> tuple[PastScenario, ...]:
        newest = self.results(Ask(newest=1, invalidated=True))
        return tuple(structs.replace(one, runs=()) for one in sorted(newest, key=lambda one: one.scenario))

    def invocations(self, *, since: int | None = None, before: int | None = None) -> tuple[PastInvocation, ...]:
        found = [
            one
            for one in self._invocations.values()
            if (since is None or one.at >= since) and (before is None or one.at < before)
        ]
        return tuple(sorted(found, key=lambda one: (one.at, one.invocation), reverse=True))

    def pruned_failures(self) -> tuple[PastScenario, ...]:
        return newest_of_each(self._pruned, None)

    def newest(self, count: int, *, before: int | None = None) -> tuple[PastInvocation, ...]:
        return self.invocations(before=before)[:count]

    def instants(self) -> tuple[int, ...]:
        return tuple(one.at for one in self.invocations())

    def cells(self, invocations: Sequence[str]) -> tuple[Cell, ...]:
        wanted = frozenset(invocations)
        return tuple(cell_of(one) for one in self._scenarios.values() if one.invocation in wanted)

    def built(self, invocations: Sequence[str]) -> tuple[Built, ...]:
        told = {
            (one.invocation, facts.name, facts.digest): Built(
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
        return tuple(sorted(told.values(), key=lambda one: (one.at, one.invocation, one.name), reverse=True))

    def heads(self, invocation: str) -> tuple[PastScenario, ...]:
        found = self.invocation(invocation)
        return tuple(structs.replace(one, runs=()) for one in found[1]) if found is not None else ()

    def invocation(self, name: str) -> tuple[PastInvocation, tuple[PastScenario, ...]] | None:
        if name not in self._invocations:
            return None
        return self._invocations[name], tuple(one for one in self._scenarios.values() if one.invocation == name)

    def invocation_of_run(self, run: str) -> str | None:
        holding = (one.invocation for one in self._scenarios.values() if any(run == held.run for held in one.runs))
        return next(holding, None)


def newest_of_each(results: Iterable[PastScenario], count: int | None) -> tuple[PastScenario, ...]:
    """Return at most ``count`` results per scenario, newest first. Results of one invocation keep their order."""
    found = sorted(results, key=lambda one: (one.at, one.invocation), reverse=True)
    if count is None:
        return tuple(found)
    kept, seen = [], dict.fromkeys((one.scenario for one in found), 0)
    for one in found:
        seen[one.scenario] += 1
        if seen[one.scenario] <= count:
            kept.append(one)
    return tuple(kept)


def asked(one: PastScenario, ask: Ask) -> bool:
    """Return whether a result meets every condition of a query, apart from its limit on the number of results."""
    return (
        (not ask.scenarios or one.scenario in ask.scenarios)
        and (not ask.environment_class or one.environment_class == ask.environment_class)
        and ask.subject.items() <= one.subject.items()
        and (not ask.verdicts or one.verdict in ask.verdicts)
        and (ask.since is None or one.at >= ask.since)
        and (ask.before is None or one.at < ask.before)
        and (ask.invalidated or one.counts)
    )


@dataclass(frozen=True, slots=True)
class AsOf:
    """A view of a history as it was just before a given time, for replaying decisions."""

    reader: HistoryReader
    before: int

    def results(self, ask: Ask) -> tuple[PastScenario, ...]:
        before = self.before if ask.before is None else min(ask.before, self.before)
        return self.reader.results(structs.replace(ask, before=before))

    def known(self) -> tuple[PastScenario, ...]:
        newest = self.reader.results(Ask(before=self.before, newest=1, invalidated=True))
        return tuple(structs.replace(one, runs=()) for one in newest)

    def invocations(self, *, since: int | None = None, before: int | None = None) -> tuple[PastInvocation, ...]:
        return self.reader.invocations(since=since, before=self.before if before is None else min(before, self.before))

    def pruned_failures(self) -> tuple[PastScenario, ...]:
        return tuple(one for one in self.reader.pruned_failures() if one.at < self.before)
