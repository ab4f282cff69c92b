"""Statistical comparison of a build's runs with those of earlier releases.

Failures are compared with Fisher's test and times with the rank test, which gives one comparison per objective, kind and
release. The configured false alarm rate applies to one objective. It is divided among the two tests and all compared releases
(Bonferroni), so that picking the worst comparison does not raise it. Intervals are treated conservatively: an earlier time
counts with its upper bound, and a new time with its lower bound.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from msgspec import Struct

from meshkit_chaos.base.formatting import format_count, format_lower_bound, format_upper_bound
from meshkit_chaos.gate.decision.limits import has_late_measurement, is_measured
from meshkit_chaos.gate.model import Comparison
from meshkit_chaos.gate.policy.model import MAX_BASELINE_RUNS, Baseline, Regression
from meshkit_chaos.history.model import PastObjective, PastRun, PastScenario
from meshkit_chaos.history.trends.statistics import (
    TimeInterval,
    count_slower_pairs,
    fisher_critical_failures,
    fisher_min_p_value,
    fisher_p_value,
    fisher_power,
    interval_median,
    rank_power,
    rank_test,
)

WORST_TIME: Final = TimeInterval(2**62, None)
"""The placeholder for a run that should have a measured time but has none. No real time is longer."""


class ObjectiveSample(Struct, frozen=True, kw_only=True):
    """The statistics of one objective: the number of runs, how many did not pass, and the times to compare."""

    runs: int
    failures: int
    times: tuple[TimeInterval, ...]
    accepted: int = 0
    """The failed runs that an override accepts. They are no slowdown themselves, but must not hide one in the other runs."""


class BaselineRelease(Struct, frozen=True):
    """The runs of one earlier release, newest first, that a build is compared with to detect a regression."""

    name: str
    runs: tuple[PastRun, ...]


def group_releases(results: Sequence[PastScenario], rules: Baseline) -> tuple[BaselineRelease, ...]:
    """Return the newest releases that have enough runs, up to the policy's limit. Input and output are newest first."""
    grouped: dict[str, list[PastRun]] = {}
    for result in results:
        if rules.releases_by and rules.releases_by not in result.subject:
            continue
        name = result.subject.get(rules.releases_by, "") if rules.releases_by else "the baseline"
        grouped.setdefault(name, []).extend(filter(is_measured, result.runs))
    enough = (
        BaselineRelease(name, tuple(runs[:MAX_BASELINE_RUNS])) for name, runs in grouped.items() if len(runs) >= rules.at_least
    )
    return tuple(enough)[: rules.releases]


def compare_samples(
    objective: str, *, new: ObjectiveSample, earlier: Sequence[tuple[str, ObjectiveSample]], rules: Regression
) -> tuple[Comparison, ...]:
    """Compare a new sample with the sample of each earlier release, by failure rate and by time."""
    olds = [(name, old) for name, old in earlier if old.runs >= rules.baseline.at_least]
    if not olds or not new.runs:
        return ()
    level = rules.false_alarms.value / (2 * len(olds))
    found = [_compare_failure_rates(objective, name, old=old, new=new, level=level, rules=rules) for name, old in olds]
    timed = [(name, old) for name, old in olds if len(old.times) >= rules.baseline.at_least]
    if new.times:
        found += [_compare_times(objective, name, old=old, new=new, level=level, rules=rules) for name, old in timed]
    return tuple(found)


def measured_sample(runs: Iterable[PastRun], objective: str) -> ObjectiveSample:
    """The times of failed runs are left out, so that a slow release does not become the standard."""
    outcomes = ((run, find_objective(run, objective)) for run in runs)
    seen = [
        found for run, found in outcomes if found and (found.verdict in ("pass", "fail") or has_late_measurement(run, found))
    ]
    times = tuple(TimeInterval(found.lo, found.hi) for found in seen if found.verdict != "fail" and found.lo is not None)
    return ObjectiveSample(runs=len(seen), failures=sum(found.verdict != "pass" for found in seen), times=times)


def candidate_sample(results: Iterable[PastScenario], objective: str, *, failures_accepted: bool) -> ObjectiveSample:
    """A run of the build that measured nothing counts as the worst possible time, so that losing evidence never helps."""
    runs = [run for result in results for run in result.runs]
    measured = measured_sample(runs, objective)
    lost = len(runs) - measured.runs
    failed = sum(found.verdict == "fail" for run in runs if (found := find_objective(run, objective)))
    times = (*measured.times, *[WORST_TIME] * lost)
    return ObjectiveSample(runs=len(runs), failures=measured.failures + lost, times=times, accepted=failed * failures_accepted)


def find_objective(run: PastRun, name: str) -> PastObjective | None:
    return next((one for one in run.objectives if one.name == name), None)


def _compare_failure_rates(
    objective: str, release: str, *, old: ObjectiveSample, new: ObjectiveSample, level: float, rules: Regression
) -> Comparison:
    """Test with Fisher's exact test whether an objective fails more often than in one earlier release."""
    numbers = {"old_failures": old.failures, "old_runs": old.runs, "new_runs": new.runs}
    p = fisher_p_value(new_failures=new.failures, **numbers)
    before, after = old.failures / old.runs, new.failures / new.runs
    enough = new.failures >= rules.minimum_failures and after - before > rules.dead_band.value
    needs = fisher_critical_failures(level, **numbers)
    if needs is not None:
        beyond_band = next((k for k in range(needs, new.runs + 1) if k / new.runs - before > rules.dead_band.value), None)
        needs = None if beyond_band is None else max(beyond_band, rules.minimum_failures)
    sentence = f"{new.failures} of {format_count(new.runs, 'run')} did not pass; {old.failures} of {old.runs} in {release}"
    return Comparison(
        objective=objective,
        kind="failures",
        release=release,
        old=old.runs,
        new=new.runs,
        p=p,
        level=level,
        least=1.0 if needs is None or needs > new.runs else fisher_min_p_value(**numbers),
        power=fisher_power(needs, new_runs=new.runs, failure_rate=rules.alternative.fails.value),
        worse=p <= level and enough,
        sentence=sentence,
    )


def _compare_times(
    objective: str, release: str, *, old: ObjectiveSample, new: ObjectiveSample, level: float, rules: Regression
) -> Comparison:
    """Test with the rank test whether an objective's times are longer than in one earlier release."""
    ranked = (*new.times, *[WORST_TIME] * new.accepted)
    test = rank_test(old.times, ranked)
    before, after = interval_median(old.times, upper=True), interval_median(new.times, upper=False)
    is_large = after > before * (1 + rules.effect.value)
    at_least = "unbounded" if after >= WORST_TIME.lo else format_lower_bound(int(after))
    at_most = "unbounded" if before == float("inf") else format_upper_bound(int(before))
    pairs = f"{count_slower_pairs(old.times, new.times)} of {format_count(len(old.times) * len(new.times), 'pair')} of runs"
    return Comparison(
        objective=objective,
        kind="time",
        release=release,
        old=len(old.times),
        new=len(ranked),
        p=test.p,
        level=level,
        least=test.least,
        power=rank_power(level, old_runs=len(old.times), new_runs=len(ranked), slower=rules.alternative.slower.value),
        worse=test.p <= level and is_large,
        sentence=f"median at least {at_least}; at most {at_most} in {release}; clearly slower in {pairs}",
    )
