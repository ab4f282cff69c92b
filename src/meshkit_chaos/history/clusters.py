"""Grouping of results by the ``cluster`` label of their subject.

A pass in one cluster is no evidence against a failure in another. Some users create a new cluster for every run. Such names
distinguish nothing, so their results are treated as one series.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, Protocol, TypeVar

from msgspec import structs

from meshkit_chaos.history.model import Ask, HistoryReader, PastScenario
from meshkit_chaos.slo import Duration

_ROUND: Final = Duration.parse("30m")
_ROUND_OF_ONE_COMMIT: Final = Duration.parse("12h")
_LOOKED_AT: Final = 20


class Dated(Protocol):
    """Anything with a time and subject labels: an invocation, or one of its results."""

    @property
    def at(self) -> int:
        """The start time of the invocation, in ns since the epoch."""
        ...

    @property
    def subject(self) -> dict[str, str]:
        """The labels that identify the build under test."""
        ...


_Result = TypeVar("_Result", bound=Dated)


def cluster_of(one: Dated) -> str:
    """Return the ``cluster`` label of an invocation or result, or an empty string."""
    return one.subject.get("cluster", "")


def by_cluster(results: Iterable[_Result]) -> dict[str, list[_Result]]:
    """Group results by cluster, keeping their order. Results without a cluster are under the empty name."""
    found: dict[str, list[_Result]] = {}
    for one in results:
        found.setdefault(cluster_of(one), []).append(one)
    return found


def build_of(one: Dated) -> dict[str, str]:
    """Return the subject labels without ``cluster``, which all clusters of one fan-out have in common."""
    return {key: value for key, value in one.subject.items() if key != "cluster"}


def with_cluster(one: Dated, sentence: str) -> str:
    """Prefix a sentence with the entry's cluster name, if it has one."""
    return f"cluster {cluster_of(one)}: {sentence}" if cluster_of(one) else sentence


def only_in(cluster: str, ask: Ask) -> Ask:
    """Return the query restricted to the results of one cluster."""
    return structs.replace(ask, subject={"cluster": cluster, **ask.subject})


def same_round(one: Dated, other: Dated) -> bool:
    """Return whether two entries are close enough in time to be jobs of one fan-out, or a job and its retry."""
    same_commit = one.subject.get("commit") == other.subject.get("commit")
    return abs(one.at - other.at) <= (_ROUND_OF_ONE_COMMIT if same_commit else _ROUND).ns


def seen_once(results: Sequence[Dated]) -> bool:
    """Return whether all these results of a cluster belong to a single fan-out."""
    return all(same_round(one, results[0]) for one in results)


def is_throwaway(one: Dated, history: HistoryReader, ask: Ask) -> bool:
    """Return whether an entry's cluster seems single-use: it is new, and so was the previous fan-out's last one.

    ``query`` selects the results to consider.
    """
    if not seen_once([one, *history.results(only_in(cluster_of(one), ask))]):
        return False
    before = next((other for other in history.results(ask) if cluster_of(other) and not same_round(one, other)), None)
    return before is not None and seen_once(history.results(only_in(cluster_of(before), ask)))


def series_of(one: Dated, results: Sequence[_Result]) -> Sequence[_Result]:
    """Return the results from an entry's cluster, or all results if that cluster has no history of its own."""
    own = [other for other in results if cluster_of(other) == cluster_of(one)]
    return own if cluster_of(one) and len({other.subject.get("commit", other.at) for other in own}) > 1 else results


def deciding_result(results: Sequence[PastScenario]) -> PastScenario | None:
    """Return the newest valid result, or a failure of the same build that is still another cluster's latest result.

    ``results`` are newest first.
    """
    latest: dict[str, PastScenario] = {}
    for one in results:
        if one.counts:
            latest.setdefault(cluster_of(one), one)
    if not latest:
        return None
    newest = next(iter(latest.values()))
    beside = (one for one in latest.values() if one.subject == newest.subject | {"cluster": cluster_of(one)})
    return next((one for one in beside if one.verdict == "fail" and same_round(one, newest)), newest)


def with_failing_cluster(history: HistoryReader, results: Sequence[PastScenario]) -> Sequence[PastScenario]:
    """Extend a scenario's newest results with those of a cluster that is failing on the newest build.

    Many passes from other clusters could otherwise hide that cluster.
    """
    newest = results[0]
    if not cluster_of(newest):
        return results
    ask = Ask(scenarios=(newest.scenario,), newest=_LOOKED_AT)
    for failed in history.results(structs.replace(ask, subject=build_of(newest), verdicts=("fail",))):
        there = history.results(only_in(cluster_of(failed), ask))
        if failed in there[:1]:
            both = {one.invocation: one for one in (*results, *there)}
            return sorted(both.values(), key=lambda one: (one.at, one.invocation), reverse=True)
    return results
