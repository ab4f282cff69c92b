"""A view of a history in which every scenario has its current id, including the results from before a rename.

A scenario declares its former id with ``was``. A query for an old id is answered with the new one. A result from before the
rename has its id at that time in ``was``.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from msgspec import structs

from meshkit_chaos.history.memory import newest_of_each
from meshkit_chaos.history.model import Ask, Built, Cell, HistoryReader, OverviewReader, PastInvocation, PastScenario


def present_names(known: Iterable[PastScenario]) -> dict[str, str]:
    """Map each former scenario id to the current one. ``known`` is the newest result of every scenario.

    If two scenarios swapped ids, their histories cannot be told apart, so each id keeps its own.
    """
    heirs = {one.was: one.scenario for one in known if one.was and one.was != one.scenario}
    found: dict[str, str] = {}
    for name in heirs:
        passed = [name]
        while (heir := heirs.get(passed[-1])) is not None and heir not in passed:
            passed.append(heir)
        if heir is None:
            found[name] = passed[-1]
    return found


def other_names(told: Iterable[PastScenario]) -> dict[str, tuple[str, ...]]:
    """Map each id of a renamed scenario to all its earlier and later ids.

    This is for callers that must not lose a failure: reusing an id, or swapping two, removes no result from any scenario.
    """
    links = {(one.scenario, one.was) for one in told if one.was and one.was != one.scenario}
    back = {(old, new) for new, old in links}
    names = sorted({name for link in links for name in link})
    return {name: tuple(sorted((_reached(name, links) | _reached(name, back)) - {name})) for name in names}


def _reached(name: str, links: set[tuple[str, str]]) -> set[str]:
    """Return the ids that can be reached from ``name`` by following the rename links, including ``name``."""
    found, fresh = set[str](), {name}
    while fresh:
        found |= fresh
        fresh = {end for start, end in links if start in fresh} - found
    return found


def results_renamed(reader: HistoryReader, ask: Ask) -> tuple[PastScenario, ...]:
    """Query a history under current scenario ids, including each scenario's results under its former ids."""
    names = present_names(reader.known())
    if not names:
        return reader.results(ask)
    wanted = {names.get(one, one) for one in ask.scenarios}
    every = (*sorted(wanted), *(old for old, now in names.items() if now in wanted))
    return newest_of_each(renamed(reader.results(structs.replace(ask, scenarios=every)), names), ask.newest)


def renamed(results: tuple[PastScenario, ...], names: dict[str, str]) -> tuple[PastScenario, ...]:
    """Return results with their former scenario ids replaced according to a mapping from ``current_ids``."""
    if not names:
        return results
    return tuple(
        structs.replace(one, scenario=names[one.scenario], was=one.scenario) if one.scenario in names else one
        for one in results
    )


def as_recorded(reader: OverviewReader) -> OverviewReader:
    """Return the reader behind a renaming view, because the gate decides by the ids that the results recorded."""
    return reader.behind if isinstance(reader, Renamed) else reader


class Renamed(OverviewReader):
    """A history reader that wraps another one and reports every scenario under its current id."""

    def __init__(self, behind: OverviewReader) -> None:
        self.behind = behind

    @property
    def _names(self) -> dict[str, str]:
        """The current id for each former scenario id."""
        return present_names(self.behind.known())

    def known(self) -> tuple[PastScenario, ...]:
        names = self._names
        return tuple(one for one in self.behind.known() if one.scenario not in names)

    def results(self, ask: Ask) -> tuple[PastScenario, ...]:
        return results_renamed(self.behind, ask)

    def newest(self, count: int, *, before: int | None = None) -> tuple[PastInvocation, ...]:
        return _announced(self.behind.newest(count, before=before), self._names)

    def invocations(self, *, since: int | None = None, before: int | None = None) -> tuple[PastInvocation, ...]:
        return _announced(self.behind.invocations(since=since, before=before), self._names)

    def pruned_failures(self) -> tuple[PastScenario, ...]:
        return renamed(self.behind.pruned_failures(), self._names)

    def instants(self) -> tuple[int, ...]:
        return self.behind.instants()

    def cells(self, invocations: Sequence[str]) -> tuple[Cell, ...]:
        names, found = self._names, self.behind.cells(invocations)
        if not names:
            return found
        return tuple(structs.replace(one, scenario=names[one.scenario]) if one.scenario in names else one for one in found)

    def built(self, invocations: Sequence[str]) -> tuple[Built, ...]:
        return self.behind.built(invocations)

    def heads(self, invocation: str) -> tuple[PastScenario, ...]:
        return renamed(self.behind.heads(invocation), self._names)

    def invocation(self, name: str) -> tuple[PastInvocation, tuple[PastScenario, ...]] | None:
        found, names = self.behind.invocation(name), self._names
        return None if found is None else (_announced(found[:1], names)[0], renamed(found[1], names))

    def invocation_of_run(self, run: str) -> str | None:
        return self.behind.invocation_of_run(run)


def _announced(invocations: tuple[PastInvocation, ...], names: dict[str, str]) -> tuple[PastInvocation, ...]:
    """Return invocations with their announced scenario ids replaced by the current ones."""
    return tuple(
        structs.replace(one, announced=tuple(dict.fromkeys(names.get(name, name) for name in one.announced)))
        if not names.keys().isdisjoint(one.announced)
        else one
        for one in invocations
    )
