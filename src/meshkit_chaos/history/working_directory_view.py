"""A view of a history in which the paths of every run are relative to one directory, wherever the run was started."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from msgspec import structs

from meshkit_chaos.history.data_model import HistoryReader, PastInvocation, PastScenario, ResultQuery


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
