"""The state in which runs left each environment class, with a warning for each class that is not clean.

The pages and the metric ``environment_state`` show the same values.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from msgspec import Struct

from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.dashboard import urls
from meshkit_chaos.history.model import PastInvocation, PastScenario, ResultCell
from meshkit_chaos.history.trends.formats import format_day
from meshkit_chaos.history.views.clusters import group_by_cluster
from meshkit_chaos.verdict.model import EnvironmentName

_WARNINGS: Final[dict[EnvironmentName, tuple[str, str]]] = {
    "dirty": (
        "{} was left dirty.",
        "Run meshkit-chaos recover to roll back its faults. Until then, results from it cannot be trusted.",
    ),
    "unknown": ("{} was left in an unknown state.", "Inspect it and run meshkit-chaos recover before the next run."),
}


class EnvironmentWarning(Struct, frozen=True, kw_only=True):
    """A warning about an environment that was not left clean.

    ``href`` links to the invocation responsible, and ``remedy`` explains what to do.
    """

    sentence: str
    day: str
    href: str
    remedy: str


def build_environment_warnings(states: Iterable[EnvironmentClassState], *, page_path: str) -> tuple[EnvironmentWarning, ...]:
    """Return a dashboard warning for each class of test environment that runs left dirty or in an unknown state.

    ``page_path`` is the path of the page that links are relative to.
    """
    return tuple(
        EnvironmentWarning(
            sentence=_WARNINGS[one.state][0].format(
                f"The environment {one.environment_class}{f' in {format_list(one.clusters)}' if one.clusters else ''}"
            ),
            day=format_day(one.at),
            href=urls.relative(urls.invocation_page(one.invocation), page_path=page_path),
            remedy=_WARNINGS[one.state][1],
        )
        for one in states
        if one.state in _WARNINGS
    )


class EnvironmentClassState(Struct, frozen=True, kw_only=True):
    """Whether a class of test environment is clean, dirty or in an unknown state after the newest run that used it.

    ``at`` is the start time of that run's invocation. ``clusters`` lists the clusters that are still in this state, whatever
    has run in other clusters since.
    """

    environment_class: str
    state: EnvironmentName
    at: int
    invocation: str
    clusters: tuple[str, ...] = ()


def find_unclean_clusters(invocations: Iterable[PastInvocation]) -> dict[str, str]:
    """Return the clusters that are not clean, keyed by the invocation that left them so.

    ``invocations`` must be sorted newest first.
    """
    touched = group_by_cluster(one for one in invocations if one.environment != "untouched")
    return {group[0].invocation: name for name, group in touched.items() if name and group[0].environment in _WARNINGS}


def find_environment_states(
    cells: Iterable[ResultCell], known: Iterable[PastScenario], clusters: Mapping[str, str]
) -> tuple[EnvironmentClassState, ...]:
    """Return the current state of each environment class.

    Results that touched no environment, such as rejected runs, are ignored. ``known`` holds the newest result of every
    scenario, so that an old dirty environment is still found. ``clusters`` comes from ``find_unclean_clusters``.
    """
    newest: dict[str, ResultCell | PastScenario] = {}
    results: list[ResultCell | PastScenario] = [*cells, *known]
    for cell in sorted(results, key=lambda one: (one.at, one.invocation)):
        if cell.environment != "untouched" and cell.environment_class:
            newest[cell.environment_class] = cell
    unclean_in: dict[tuple[str, EnvironmentName], set[str]] = {}
    for cell in sorted(results, key=lambda one: (one.environment == "dirty", one.at)):
        if cell.invocation in clusters and cell.environment in _WARNINGS and cell.environment_class:
            newest[cell.environment_class] = cell
            unclean_in.setdefault((cell.environment_class, cell.environment), set()).add(clusters[cell.invocation])
    return tuple(
        EnvironmentClassState(
            environment_class=name,
            state=cell.environment,
            at=cell.at,
            invocation=cell.invocation,
            clusters=tuple(sorted(unclean_in.get((name, cell.environment), ()))),
        )
        for name, cell in sorted(newest.items())
    )
