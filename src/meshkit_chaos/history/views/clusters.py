"""Grouping of results by the ``cluster`` label of their subject.

A pass in one cluster is no evidence against a failure in another. Some users create a new cluster for every run. Such names
distinguish nothing, so their results are treated as one series.
"""

from collections.abc import Iterable, Sequence
from itertools import takewhile
from typing import Final, Protocol

from msgspec import structs

from meshkit_chaos.history.model import HistoryReader, PastScenario, ResultQuery
from meshkit_chaos.slo import Duration

_FANOUT_WINDOW: Final = Duration.parse("30m")
_SAME_COMMIT_FANOUT_WINDOW: Final = Duration.parse("12h")
_MAX_RESULTS: Final = 20


class HistoryEntry(Protocol):
    """Anything with a time and subject labels: an invocation, or one of its results."""

    @property
    def at(self) -> int:
        """The start time of the invocation, in ns since the epoch."""
        ...

    @property
    def subject(self) -> dict[str, str]:
        """The labels that identify the build under test."""
        ...


def cluster_of(entry: HistoryEntry) -> str:
    """Return the ``cluster`` label of an invocation or result, or an empty string."""
    return entry.subject.get("cluster", "")


def group_by_cluster[Result: HistoryEntry](results: Iterable[Result]) -> dict[str, list[Result]]:
    """Group results by cluster, keeping their order. Results without a cluster are under the empty name."""
    found: dict[str, list[Result]] = {}
    for result in results:
        found.setdefault(cluster_of(result), []).append(result)
    return found


def build_labels(entry: HistoryEntry) -> dict[str, str]:
    """Return the labels that identify the tested build without ``cluster``, so that they are equal for all clusters."""
    return {key: value for key, value in entry.subject.items() if key != "cluster"}


def prefix_with_cluster(entry: HistoryEntry, sentence: str) -> str:
    """Prefix a sentence with the entry's cluster name, if it has one."""
    return f"cluster {cluster_of(entry)}: {sentence}" if cluster_of(entry) else sentence


def restrict_to_cluster(cluster: str, query: ResultQuery) -> ResultQuery:
    """Return the query restricted to the results of one cluster."""
    return structs.replace(query, subject={"cluster": cluster, **query.subject})


def is_same_fanout(entry: HistoryEntry, other: HistoryEntry) -> bool:
    """Return whether two invocations or results are close enough in time to be part of one CI pipeline (fan-out).

    Such a pipeline runs one job per cluster. A job's retry counts too.
    """
    same_commit = entry.subject.get("commit") == other.subject.get("commit")
    return abs(entry.at - other.at) <= (_SAME_COMMIT_FANOUT_WINDOW if same_commit else _FANOUT_WINDOW).ns


def is_single_fanout(results: Sequence[HistoryEntry]) -> bool:
    """Return whether all these results come from one CI pipeline that fanned out to clusters, judging by their times."""
    return all(is_same_fanout(one, results[0]) for one in results)


def is_throwaway_cluster(entry: HistoryEntry, history: HistoryReader, query: ResultQuery) -> bool:
    """Return whether a result's cluster seems to have been created for a single CI pipeline and then discarded.

    That is assumed if the cluster has no results from other pipelines, and the same is true of the previous pipeline's last
    cluster. ``query`` selects the results to consider.
    """
    if not is_single_fanout([entry, *history.results(restrict_to_cluster(cluster_of(entry), query))]):
        return False
    before = next((other for other in history.results(query) if cluster_of(other) and not is_same_fanout(entry, other)), None)
    return before is not None and is_single_fanout(history.results(restrict_to_cluster(cluster_of(before), query)))


def cluster_series[Result: HistoryEntry](entry: HistoryEntry, results: Sequence[Result]) -> Sequence[Result]:
    """Return the results from an entry's cluster, or all results if that cluster has no history of its own."""
    own = [other for other in results if cluster_of(other) == cluster_of(entry)]
    return own if cluster_of(entry) and len({other.subject.get("commit", other.at) for other in own}) > 1 else results


def deciding_result(results: Sequence[PastScenario]) -> PastScenario | None:
    """Return the result that represents a scenario's current state across clusters, or None if none is valid.

    That is the newest valid result, unless the same build failed in another cluster and that is still the cluster's latest
    result. A rerun without a verdict does not replace a failure of the same commit. ``results`` are newest first.
    """
    latest = {name: _standing_result(own) for name, own in group_by_cluster(one for one in results if one.counts).items()}
    if not latest:
        return None
    newest = next(iter(latest.values()))
    same_build = (result for result in latest.values() if result.subject == newest.subject | {"cluster": cluster_of(result)})
    return next((result for result in same_build if result.verdict == "fail" and is_same_fanout(result, newest)), newest)


def _standing_result(results: Sequence[PastScenario]) -> PastScenario:
    """Return the newest result, or the failure of the same commit that only reruns without a verdict have followed."""
    newest = results[0]
    reruns = takewhile(lambda one: "commit" in one.subject and one.subject == newest.subject, results)
    decided = next((one for one in reruns if one.verdict in ("pass", "fail")), newest)
    return decided if decided.verdict == "fail" else newest


def with_failing_cluster(history: HistoryReader, results: Sequence[PastScenario]) -> Sequence[PastScenario]:
    """Extend a scenario's newest results with those of a cluster that is failing on the newest build.

    Many passes from other clusters could otherwise hide that cluster.
    """
    newest = results[0]
    if not cluster_of(newest):
        return results
    query = ResultQuery(scenarios=(newest.scenario,), newest=_MAX_RESULTS)
    for failed in history.results(structs.replace(query, subject=build_labels(newest), verdicts=("fail",))):
        in_cluster = history.results(restrict_to_cluster(cluster_of(failed), query))
        if failed in in_cluster[:1]:
            both = {one.invocation: one for one in (*results, *in_cluster)}
            return sorted(both.values(), key=lambda one: (one.at, one.invocation), reverse=True)
    return results
