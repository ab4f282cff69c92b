"""Grouping of a build's runs and baseline runs by environment class, cluster and injection window for comparison.

Pooling the clusters of a class reveals a small change in all of them. Comparing each cluster separately reveals a large change
that the others would hide. Each method gets half of the configured false alarm rate.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct, structs

from meshkit_chaos.gate.cases import RequiredScenario
from meshkit_chaos.gate.comparing import compare, new_sample, releases
from meshkit_chaos.gate.decision import Comparison
from meshkit_chaos.gate.enough import what_lacks
from meshkit_chaos.gate.policy import Regression
from meshkit_chaos.history.clusters import by_cluster
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.history.striking import struck_alike, windows_of
from meshkit_chaos.slo import Ratio


class ComparedObjective(Struct, frozen=True, kw_only=True):
    """The comparisons of one objective with earlier releases.

    ``lacks``: why an environment class that the pass relies on cannot be compared. ``pooled``: the clusters that have too few
    runs to be compared separately.
    """

    comparisons: tuple[Comparison, ...]
    lacks: str
    pooled: tuple[str, ...]


def compared_objective(
    about: RequiredScenario, name: str, earlier: Sequence[PastScenario], rules: Regression
) -> ComparedObjective:
    """Compare one objective of the build with earlier releases, per environment class and per cluster.

    The build must have passed in each required cluster. Of the per-cluster comparisons, only the regressions are listed, or
    else the one with the smallest p-value.
    """
    own, past = by_cluster(about.own), by_cluster(earlier)
    clusters = about.requirement.clusters
    ways = 2 if clusters else 1
    classes = dict.fromkeys(one.environment_class for one in about.own)
    needed = {own[cluster][0].environment_class for cluster in clusters} or {about.own[0].environment_class}
    found: list[Comparison] = []
    lacks = ""
    for environment_class in classes:
        new = _of_class(about.own, environment_class)
        where = f"{environment_class}: " if len(classes) > 1 else ""
        together = _compared(about, name, new=new, earlier=earlier, rules=_shared(rules, ways * len(classes)), where=where)
        if environment_class in needed and _blind(together):
            lacks = lacks or where + what_lacks(together, new, rules)
        found += together
    alone = {
        cluster: _compared(
            about,
            name,
            new=_of_class(own[cluster], own[cluster][0].environment_class),
            earlier=past.get(cluster, ()),
            rules=_shared(rules, ways * len(clusters)),
            where=f"cluster {cluster}: ",
        )
        for cluster in clusters
    }
    ranked = sorted((one for ones in alone.values() for one in ones), key=lambda one: one.p)
    found += [one for one in ranked if one.worse] or ranked[:1]
    return ComparedObjective(comparisons=tuple(found), lacks=lacks, pooled=tuple(one for one in clusters if _blind(alone[one])))


def _compared(
    about: RequiredScenario,
    name: str,
    *,
    new: Sequence[PastScenario],
    earlier: Sequence[PastScenario],
    rules: Regression,
    where: str,
) -> list[Comparison]:
    """Compare new runs with the earlier runs of the same environment class and injection window.

    ``new`` holds results of a single class. Runs with a fixed injection offset are not compared. ``prefix`` is prepended to
    each sentence.
    """
    old = _of_class(earlier, new[0].environment_class)
    windows = [window for window in windows_of(new) if window >= 0]
    found: list[Comparison] = []
    for window in windows:
        sample = new_sample(struck_alike(new, window), name, failures_count_as_times=name in about.waivers)
        before = releases(struck_alike(old, window), rules.baseline)
        found += compare(name, new=sample, earlier=before, rules=_shared(rules, len(windows)))
    return [structs.replace(one, sentence=where + one.sentence) for one in found]


def _of_class(results: Sequence[PastScenario], environment_class: str) -> list[PastScenario]:
    return [one for one in results if one.environment_class == environment_class]


def _shared(rules: Regression, parts: int) -> Regression:
    """Return the rules with the false alarm rate divided evenly among ``parts`` tests."""
    return structs.replace(rules, false_alarms=Ratio(rules.false_alarms.value / parts))


def _blind(comparisons: Sequence[Comparison]) -> bool:
    """Return whether every comparison has too few runs to detect any regression."""
    return all(one.blind for one in comparisons)
