"""Results that name a cluster in their subject. A pass in one cluster says nothing about a failure in another.

Some people make a new cluster for every run. Such names tell nothing apart, and their results are read as one series. Pure but
for the questions to history.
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
    """An invocation, or one of its results."""

    @property
    def at(self) -> int: ...
    @property
    def subject(self) -> dict[str, str]: ...


_Result = TypeVar("_Result", bound=Dated)


def cluster_of(one: Dated) -> str:
    return one.subject.get("cluster", "")


def by_cluster(results: Iterable[_Result]) -> dict[str, list[_Result]]:
    """In their order. Those that name no cluster are under the empty name."""
    found: dict[str, list[_Result]] = {}
    for one in results:
        found.setdefault(cluster_of(one), []).append(one)
    return found


def build_of(one: Dated) -> dict[str, str]:
    """What the subjects of all clusters of one fan-out have in common."""
    return {key: value for key, value in one.subject.items() if key != "cluster"}


def with_cluster(one: Dated, sentence: str) -> str:
    return f"cluster {cluster_of(one)}: {sentence}" if cluster_of(one) else sentence


def only_in(cluster: str, ask: Ask) -> Ask:
    return structs.replace(ask, subject={"cluster": cluster, **ask.subject})


def same_round(one: Dated, other: Dated) -> bool:
    """Whether they may be jobs of one fan-out, or one job and its retry."""
    same_commit = one.subject.get("commit") == other.subject.get("commit")
    return abs(one.at - other.at) <= (_ROUND_OF_ONE_COMMIT if same_commit else _ROUND).ns


def seen_once(results: Sequence[Dated]) -> bool:
    """Whether a cluster with these results took part in one round only."""
    return all(same_round(one, results[0]) for one in results)


def is_throwaway(one: Dated, history: HistoryReader, ask: Ask) -> bool:
    """Whether its cluster is new, and so was the last one of the round before. ``ask``: for the results to look at."""
    if not seen_once([one, *history.results(only_in(cluster_of(one), ask))]):
        return False
    before = next((other for other in history.results(ask) if cluster_of(other) and not same_round(one, other)), None)
    return before is not None and seen_once(history.results(only_in(cluster_of(before), ask)))


def series_of(one: Dated, results: Sequence[_Result]) -> Sequence[_Result]:
    """The results that tell how it came to this one: those of its cluster, unless that has no past."""
    own = [other for other in results if cluster_of(other) == cluster_of(one)]
    return own if cluster_of(one) and len({other.subject.get("commit", other.at) for other in own}) > 1 else results


def deciding_result(results: Sequence[PastScenario]) -> PastScenario | None:
    """The newest that counts, or a failure of that build which is still another cluster's last word. Newest first."""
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
    """The newest results of a scenario, and those of a cluster that fails with the newest build: many passes may bury them."""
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
