"""The state in which runs left each environment class, with a warning for each class that is not clean.

The pages and the metric ``environment_state`` show the same values.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from msgspec import Struct

from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.dashboard.shared.wording import day
from meshkit_chaos.history.clusters import by_cluster
from meshkit_chaos.history.model import Cell, PastInvocation, PastScenario
from meshkit_chaos.judge.phrases import listed
from meshkit_chaos.judge.verdict import EnvironmentName

_SENTENCES: Final[dict[EnvironmentName, tuple[str, str]]] = {
    "dirty": (
        "{} was left dirty.",
        "Run meshkit-chaos recover to roll back its faults. Until then, results from it cannot be trusted.",
    ),
    "unknown": ("{} was left in an unknown state.", "Inspect it and run meshkit-chaos recover before the next run."),
}


class UncleanEnvironment(Struct, frozen=True, kw_only=True):
    """A warning about an environment that was not left clean.

    ``href`` links to the invocation responsible, and ``remedy`` explains what to do.
    """

    sentence: str
    day: str
    href: str
    remedy: str


def unclean(left: Iterable[EnvironmentClassState], *, here: str) -> tuple[UncleanEnvironment, ...]:
    """Return a warning for each environment class that was left dirty or in an unknown state.

    ``here`` is the path of the page that links are relative to.
    """
    return tuple(
        UncleanEnvironment(
            sentence=_SENTENCES[one.state][0].format(
                f"The environment {one.environment_class}{f' in {listed(one.clusters)}' if one.clusters else ''}"
            ),
            day=day(one.at),
            href=paths.relative(paths.invocation(one.invocation), here=here),
            remedy=_SENTENCES[one.state][1],
        )
        for one in left
        if one.state in _SENTENCES
    )


class EnvironmentClassState(Struct, frozen=True, kw_only=True):
    """The state in which the newest run that touched an environment class left it.

    ``at`` is the start time of that run's invocation. ``clusters`` lists the clusters that are still in this state, whatever
    has run in other clusters since.
    """

    environment_class: str
    state: EnvironmentName
    at: int
    invocation: str
    clusters: tuple[str, ...] = ()


def unclean_clusters(invocations: Iterable[PastInvocation]) -> dict[str, str]:
    """Return the clusters that are not clean, keyed by the invocation that left them so.

    ``invocations`` must be sorted newest first.
    """
    touched = by_cluster(one for one in invocations if one.environment != "untouched")
    return {own[0].invocation: name for name, own in touched.items() if name and own[0].environment in _SENTENCES}


def environments(
    cells: Iterable[Cell], known: Iterable[PastScenario], clusters: Mapping[str, str]
) -> tuple[EnvironmentClassState, ...]:
    """Return the current state of each environment class.

    Results that touched no environment, such as rejected runs, are ignored. ``known`` holds the newest result of every
    scenario, so that an old dirty environment is still found. ``clusters`` comes from ``find_unclean_clusters``.
    """
    newest: dict[str, Cell | PastScenario] = {}
    every: list[Cell | PastScenario] = [*cells, *known]
    for cell in sorted(every, key=lambda one: (one.at, one.invocation)):
        if cell.environment != "untouched" and cell.environment_class:
            newest[cell.environment_class] = cell
    left: dict[tuple[str, EnvironmentName], set[str]] = {}
    for cell in sorted(every, key=lambda one: (one.environment == "dirty", one.at)):
        if cell.invocation in clusters and cell.environment in _SENTENCES and cell.environment_class:
            newest[cell.environment_class] = cell
            left.setdefault((cell.environment_class, cell.environment), set()).add(clusters[cell.invocation])
    return tuple(
        EnvironmentClassState(
            environment_class=name,
            state=cell.environment,
            at=cell.at,
            invocation=cell.invocation,
            clusters=tuple(sorted(left.get((name, cell.environment), ()))),
        )
        for name, cell in sorted(newest.items())
    )
