"""Views of a history in which scenarios have their current ids, and paths are relative to one directory.

A scenario declares its former id with ``was``. A query for an old id is answered with the new one. A result from before the
rename has its id at that time in ``was``.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from msgspec import structs

from meshkit_chaos.history.in_memory import newest_of_each
from meshkit_chaos.history.model import (
    DeployedExecutable,
    HistoryReader,
    OverviewReader,
    PastInvocation,
    PastScenario,
    ResultCell,
    ResultQuery,
)


def current_ids(known: Iterable[PastScenario]) -> dict[str, str]:
    """Map each former scenario id to the current one. ``known`` is the newest result of every scenario.

    If two scenarios swapped ids, their histories cannot be told apart, so each id keeps its own.
    """
    successors = {one.was: one.scenario for one in known if one.was and one.was != one.scenario}
    found: dict[str, str] = {}
    for name in successors:
        visited = [name]
        while (successor := successors.get(visited[-1])) is not None and successor not in visited:
            visited.append(successor)
        if successor is None:
            found[name] = visited[-1]
    return found


def related_ids(results: Iterable[PastScenario]) -> dict[str, tuple[str, ...]]:
    """Map each id of a renamed scenario to all its earlier and later ids.

    This is for callers that must not lose a failure: reusing an id, or swapping two, removes no result from any scenario.
    """
    links = {(one.scenario, one.was) for one in results if one.was and one.was != one.scenario}
    back = {(old, new) for new, old in links}
    names = sorted({name for link in links for name in link})
    return {name: tuple(sorted((_reachable_ids(name, links) | _reachable_ids(name, back)) - {name})) for name in names}


def _reachable_ids(name: str, links: set[tuple[str, str]]) -> set[str]:
    """Return the ids that can be reached from ``name`` by following the rename links, including ``name``."""
    found, fresh = set[str](), {name}
    while fresh:
        found |= fresh
        fresh = {end for start, end in links if start in fresh} - found
    return found


def query_with_current_ids(reader: HistoryReader, query: ResultQuery) -> tuple[PastScenario, ...]:
    """Query a history under current scenario ids, including each scenario's results under its former ids."""
    names = current_ids(reader.known())
    if not names:
        return reader.results(query)
    wanted = {names.get(one, one) for one in query.scenarios}
    every = (*sorted(wanted), *(old for old, now in names.items() if now in wanted))
    return newest_of_each(apply_current_ids(reader.results(structs.replace(query, scenarios=every)), names), query.newest)


def apply_current_ids(results: tuple[PastScenario, ...], names: dict[str, str]) -> tuple[PastScenario, ...]:
    """Return results with their former scenario ids replaced according to a mapping from ``current_ids``."""
    if not names:
        return results
    return tuple(
        structs.replace(one, scenario=names[one.scenario], was=one.scenario) if one.scenario in names else one
        for one in results
    )


def without_renames(reader: OverviewReader) -> OverviewReader:
    """Return the underlying history reader if ``reader`` is a view that maps former scenario ids to current ones.

    The gate needs it, because it decides by the ids that the results recorded.
    """
    return reader.behind if isinstance(reader, RenamingReader) else reader


class RenamingReader(OverviewReader):
    """A history reader that wraps another one and reports every scenario under its current id."""

    def __init__(self, behind: OverviewReader) -> None:
        self.behind = behind

    @property
    def _current_ids(self) -> dict[str, str]:
        """The current id for each former scenario id."""
        return current_ids(self.behind.known())

    def known(self) -> tuple[PastScenario, ...]:
        """Return the newest result of every scenario without its runs, leaving out ids that have since been renamed."""
        names = self._current_ids
        return tuple(one for one in self.behind.known() if one.scenario not in names)

    def results(self, query: ResultQuery) -> tuple[PastScenario, ...]:
        """Return the results that match a query under current scenario ids, including those from before a rename."""
        return query_with_current_ids(self.behind, query)

    def newest(self, count: int, *, before: int | None = None) -> tuple[PastInvocation, ...]:
        """Return at most ``count`` invocations, newest first, with their scenarios under current ids."""
        return _rename_announced(self.behind.newest(count, before=before), self._current_ids)

    def invocations(self, *, since: int | None = None, before: int | None = None) -> tuple[PastInvocation, ...]:
        return _rename_announced(self.behind.invocations(since=since, before=before), self._current_ids)

    def pruned_failures(self) -> tuple[PastScenario, ...]:
        """Return the failed results whose evidence was pruned from the history, under current scenario ids."""
        return apply_current_ids(self.behind.pruned_failures(), self._current_ids)

    def invocation_times(self) -> tuple[int, ...]:
        return self.behind.invocation_times()

    def cells(self, invocations: Sequence[str]) -> tuple[ResultCell, ...]:
        """Return a summary, for a cell of an overview table, of every result of these invocations, under current ids."""
        names, found = self._current_ids, self.behind.cells(invocations)
        if not names:
            return found
        return tuple(structs.replace(one, scenario=names[one.scenario]) if one.scenario in names else one for one in found)

    def executables(self, invocations: Sequence[str]) -> tuple[DeployedExecutable, ...]:
        """Return each executable that these invocations deployed, once per invocation, newest first."""
        return self.behind.executables(invocations)

    def results_without_runs(self, invocation: str) -> tuple[PastScenario, ...]:
        return apply_current_ids(self.behind.results_without_runs(invocation), self._current_ids)

    def invocation(self, name: str) -> tuple[PastInvocation, tuple[PastScenario, ...]] | None:
        """Return one invocation with all its results under current scenario ids, or None if it is unknown."""
        found, names = self.behind.invocation(name), self._current_ids
        return None if found is None else (_rename_announced(found[:1], names)[0], apply_current_ids(found[1], names))

    def invocation_of_run(self, run: str) -> str | None:
        return self.behind.invocation_of_run(run)


def _rename_announced(invocations: tuple[PastInvocation, ...], names: dict[str, str]) -> tuple[PastInvocation, ...]:
    """Return invocations with the ids of the scenarios that they planned to run replaced by the current ids in ``names``."""
    return tuple(
        structs.replace(one, announced=tuple(dict.fromkeys(names.get(name, name) for name in one.announced)))
        if not names.keys().isdisjoint(one.announced)
        else one
        for one in invocations
    )


def seen_from(directory: str, results: Iterable[PastScenario]) -> tuple[PastScenario, ...]:
    """Return results with the options that repeat them in ``directory``, which is a path from the repository's root."""
    return tuple(structs.replace(one, context=one.context.seen_from(directory)) for one in results)


@dataclass(frozen=True, slots=True)
class HistorySeenFrom:
    """A reader that applies ``seen_from`` to every result."""

    reader: HistoryReader
    directory: str

    def results(self, query: ResultQuery) -> tuple[PastScenario, ...]:
        return seen_from(self.directory, self.reader.results(query))

    def known(self) -> tuple[PastScenario, ...]:
        return seen_from(self.directory, self.reader.known())

    def invocations(self, *, since: int | None = None, before: int | None = None) -> tuple[PastInvocation, ...]:
        return self.reader.invocations(since=since, before=before)

    def pruned_failures(self) -> tuple[PastScenario, ...]:
        return seen_from(self.directory, self.reader.pruned_failures())
