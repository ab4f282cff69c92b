"""Grouping of a build's runs and baseline runs by environment class, cluster and injection window for comparison.

Pooling the clusters of a class reveals a small change in all of them. Comparing each cluster separately reveals a large change
that the others would hide. Each method gets half of the configured false alarm rate.
"""

from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial
from math import comb

from msgspec import Struct, structs

from meshkit_chaos.base.formatting import format_count, format_duration
from meshkit_chaos.gate.model import Comparison
from meshkit_chaos.gate.policy.model import MAX_BASELINE_RUNS, Regression
from meshkit_chaos.gate.policy.required import Place
from meshkit_chaos.gate.regression.comparison import (
    candidate_sample,
    compare_samples,
    find_objective,
    group_releases,
    measured_sample,
)
from meshkit_chaos.history.model import PastObjective, PastRun, PastScenario
from meshkit_chaos.history.trends.statistics import fisher_min_p_value
from meshkit_chaos.history.views.injection_windows import FIXED_OFFSET, distinct_windows, filter_by_window
from meshkit_chaos.slo import Ratio


class Shortfall(Struct, frozen=True):
    """Results of the build that are too few to compare. ``runs``: how many more would be enough, or 0 if no number would."""

    sentence: str
    results: tuple[PastScenario, ...]
    runs: int = 0


def _find_shortfall(
    comparisons: Sequence[Comparison], results: Sequence[PastScenario], rules: Regression, prefix: str
) -> Shortfall:
    """Work out how many more runs of the build, or of the baseline, one objective's underpowered comparisons need."""
    if distinct_windows(results) == (FIXED_OFFSET,):
        return Shortfall(f"{prefix}runs with a fixed --offset are not compared", tuple(results), rules.baseline.at_least)
    if not comparisons:
        windows = " or ".join(format_duration(window) for window in distinct_windows(results) if window > 0)
        same_window = f" with the same injection window of {windows}" if windows else ""
        runs = format_count(rules.baseline.at_least, "run")
        return Shortfall(f"{prefix}no earlier release has {runs} of this scenario{same_window}", tuple(results))
    best = max(comparisons, key=lambda one: one.old)
    more = range(1, MAX_BASELINE_RUNS)
    of_build = next((count for count in more if _can_detect_regression(best.level, best.old, best.new + count, rules)), 0)
    more = range(1, MAX_BASELINE_RUNS + 1 - best.old)
    of_old = next((count for count in more if _can_detect_regression(best.level, best.old + count, best.new, rules)), 0)
    if of_old:
        sentence = f"{best.release} has {format_count(best.old, 'run')}, and {best.old + of_old} are needed"
    else:
        needed = f"{best.new + of_build} are needed" if of_build else "no number of runs is enough with so few baseline runs"
        sentence = f"this build has {format_count(best.new, 'run')}, and {needed}"
    return Shortfall(prefix + sentence, tuple(results), of_build)


def _can_detect_regression(level: float, old_runs: int, new_runs: int, rules: Regression) -> bool:
    """Return whether the worst outcome would be significant: all new runs fail, or all are slower than all old runs."""
    failures = (
        new_runs >= rules.minimum_failures and fisher_min_p_value(old_failures=0, old_runs=old_runs, new_runs=new_runs) <= level
    )
    return failures or 1 / comb(old_runs + new_runs, new_runs) <= level


class ComparedBuild(Struct, frozen=True, kw_only=True):
    """A build's results of one scenario, newest first.

    ``places`` has, for each required cluster or environment, the invocations of any build that ran there. ``accepted`` are the
    objectives whose failures an override accepts.
    """

    own: Sequence[PastScenario]
    places: dict[Place, frozenset[str]]
    accepted: frozenset[str]


class ComparedObjective(Struct, frozen=True, kw_only=True):
    """The statistical comparisons of one objective between the build under test and earlier releases.

    ``shortfalls``: the required comparisons that lack runs. ``pooled``: the clusters or environments that have too few runs to
    be compared separately.
    """

    comparisons: tuple[Comparison, ...]
    shortfalls: tuple[Shortfall, ...]
    pooled: tuple[str, ...]


def compare_objective(
    case: ComparedBuild, objective: str, earlier: Sequence[PastScenario], rules: Regression
) -> ComparedObjective:
    """Compare one objective of the build with earlier releases, per environment class and per cluster.

    The build must have passed in each required cluster. Of the per-cluster comparisons, only the regressions are listed, or
    else the one with the smallest p-value.
    """
    places, separate = _group_by_place(case, case.own), _find_separate_places(case)
    past = _group_by_place(case, earlier)
    methods = 2 if separate else 1
    classes = dict.fromkeys(one.environment_class for one in case.own)
    needed = {results[0].environment_class for results in places.values()} or {case.own[0].environment_class}
    share = _split_false_alarms(rules, methods)
    parts = _count_possible_alarms(
        [_filter_by_class(case.own, name) for name in classes],
        lambda new: _compare_by_window(case, objective, new=new, earlier=earlier, rules=share, prefix=""),
    )
    found: list[Comparison] = []
    shortfalls = []
    for environment_class in classes:
        new = _filter_by_class(case.own, environment_class)
        where = f"{environment_class}: " if len(classes) > 1 else ""
        together = _compare_by_window(
            case, objective, new=new, earlier=earlier, rules=_split_false_alarms(rules, methods * parts), prefix=where
        )
        if environment_class in needed and _all_underpowered(together):
            shortfalls.append(_find_shortfall(together, new, rules, where))
        found += together
    alone: list[Comparison] = []
    pooled = []
    for name in separate:
        new = _filter_by_class(places[name], places[name][0].environment_class)
        where = f"{name}: "
        compare = partial(_compare_by_window, case, objective, new=new, earlier=past.get(name, ()), prefix=where)
        own = compare(rules=_split_false_alarms(rules, methods * len(separate)))
        alone += own
        if _all_underpowered(own):
            pooled.append(name.cluster or name.path)
            if any(one.worse for one in compare(rules=rules)):  # it would be a regression if this were the only place
                shortfalls.append(_find_shortfall(own, new, rules, f"{where}the runs look worse, but "))
    ranked = sorted(alone, key=lambda one: one.p)
    found += [one for one in ranked if one.worse] or ranked[:1]
    return ComparedObjective(comparisons=tuple(found), shortfalls=tuple(shortfalls), pooled=tuple(pooled))


def _group_by_place(case: ComparedBuild, results: Sequence[PastScenario]) -> dict[Place, list[PastScenario]]:
    groups = {place: [one for one in results if one.invocation in ran] for place, ran in case.places.items()}
    return {place: group for place, group in groups.items() if group}


def _find_separate_places(case: ComparedBuild) -> list[Place]:
    """Return the places that are also compared on their own: all clusters, and the environments that share a class."""
    classes = {place: results[0].environment_class for place, results in _group_by_place(case, case.own).items()}
    counts = Counter(classes.values())
    return [place for place, one in classes.items() if place.cluster or counts[one] > 1]


def _compare_by_window(
    case: ComparedBuild,
    objective: str,
    *,
    new: Sequence[PastScenario],
    earlier: Sequence[PastScenario],
    rules: Regression,
    prefix: str,
) -> list[Comparison]:
    """Compare runs of one environment class with the earlier ones of each injection window. A fixed offset has none."""
    old = _follow_objective_rename(_filter_by_class(earlier, new[0].environment_class), objective, new)
    windows = [window for window in distinct_windows(new) if window >= 0]

    def compare(window: int, parts: int) -> tuple[Comparison, ...]:
        """Compare the runs of one window, as one of ``parts`` tests."""
        sample = candidate_sample(filter_by_window(new, window), objective, failures_accepted=objective in case.accepted)
        releases = group_releases(filter_by_window(old, window), rules.baseline)
        before = [(release.name, measured_sample(release.runs, objective)) for release in releases]
        return compare_samples(objective, new=sample, earlier=before, rules=_split_false_alarms(rules, parts))

    parts = _count_possible_alarms(windows, lambda window: compare(window, 1))
    found = [one for window in windows for one in compare(window, parts)]
    return [structs.replace(one, sentence=prefix + one.sentence) for one in found]


def _follow_objective_rename(
    earlier: Sequence[PastScenario], objective: str, new: Sequence[PastScenario]
) -> list[PastScenario]:
    """Give an objective its current id in earlier results, so that a rename does not discard the baseline.

    An earlier objective is the same one if it is the only one on that indicator whose id is no longer in use.
    """
    current = next((run.objectives for result in new for run in result.runs if find_objective(run, objective)), ())
    indicators = {one.name: one.indicator for one in current}

    def rename(run: PastRun) -> PastRun:
        gone = [one for one in run.objectives if one.name not in indicators and one.indicator == indicators.get(objective)]
        gone = gone or _match_renamed_indicator(run.objectives, current, objective)
        if len(gone) != 1 or not gone[0].indicator or find_objective(run, objective):
            return run
        return structs.replace(run, objectives=(*run.objectives, structs.replace(gone[0], name=objective)))

    return [structs.replace(result, runs=tuple(map(rename, result.runs))) for result in earlier]


def _match_renamed_indicator(old: Sequence[PastObjective], new: Sequence[PastObjective], objective: str) -> list[PastObjective]:
    """Return the former version of an objective whose indicator was renamed: the one with its position and limit."""
    removed, added = (
        [one for one in own if all(one.name != other.name and one.indicator != other.indicator for other in others)]
        for own, others in ((old, new), (new, old))
    )
    pairs = zip(removed, added, strict=True) if len(removed) == len(added) else ()
    return [before for before, after in pairs if after.name == objective and before.limit == after.limit]


def _filter_by_class(results: Sequence[PastScenario], environment_class: str) -> list[PastScenario]:
    return [one for one in results if one.environment_class == environment_class]


def _count_possible_alarms[G, Group](groups: Sequence[G], compare: Callable[[G], Sequence[Comparison]]) -> int:
    """A group that is too small to raise an alarm takes no share of the rate, so one manual run weakens no comparison."""
    return max(1, sum(not _all_underpowered(compare(group)) for group in groups)) if len(groups) > 1 else 1


def _split_false_alarms(rules: Regression, parts: int) -> Regression:
    return structs.replace(rules, false_alarms=Ratio(rules.false_alarms.value / parts))


def _all_underpowered(comparisons: Sequence[Comparison]) -> bool:
    return all(one.underpowered for one in comparisons)
