"""Estimates the gate's statistical power: how likely it is to detect a regression with the current runs.

The estimate uses the gate's own comparison, and the runs that the gate would use as its baseline. A slower build is simulated
by scaling up the times of those runs.
"""

from collections.abc import Callable, Sequence
from functools import partial
from math import floor
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.base.formatting import format_count, format_share
from meshkit_chaos.gate.policy.model import Policy, Regression
from meshkit_chaos.gate.policy.selection import select_scenarios
from meshkit_chaos.gate.regression.comparison import (
    ObjectiveSample,
    compare_samples,
    find_objective,
    group_releases,
    measured_sample,
)
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.history.trends.statistics import TimeInterval, count_slower_pairs
from meshkit_chaos.history.views.injection_windows import distinct_windows, filter_by_window
from meshkit_chaos.slo import Ratio

SLOWDOWNS: Final = ((1.5, "a 50 % slowdown"), (2.0, "a 100 % slowdown"))
"""The simulated slowdowns, each as a factor and a description."""
CANDIDATE_RUN_COUNTS: Final = (2, 3, 5, 8)
"""The numbers of runs that are tried in order to find one with enough power."""
SUFFICIENT_POWER: Final = 0.8
"""The power from which the gate is described as detecting a regression."""
_NEGLIGIBLE_POWER: Final = 0.05
"""The power below which the gate is described as unable to detect a regression."""

BaselineSamples = Sequence[tuple[str, ObjectiveSample]]


class RegressionPower(Struct, frozen=True, kw_only=True):
    """The gate's statistical power to detect one kind of regression.

    ``today`` is the power with the current number of runs. ``sentence`` describes it, and how many runs would be enough.
    """

    sentence: str
    today: float


class GatePower(Struct, frozen=True, kw_only=True):
    """The gate's statistical power for one objective, for each kind of regression.

    ``sentence`` describes what is compared, or why nothing is.
    """

    sentence: str
    regressions: tuple[RegressionPower, ...] = ()


def estimate_gate_power(
    results: Sequence[PastScenario],
    objective: str,
    *,
    policy: Policy | None,
    now: int,
    newest: PastScenario | None = None,
    branch: str = "",
) -> GatePower:
    """Estimate how likely the gate is to detect a regression in one objective of a scenario.

    ``results`` are the scenario's results, newest first, including those marked invalid. ``newest`` is a result of the build
    that the gate decides on, and defaults to the first result. ``branch`` names its branch if there are other branches.
    """
    if policy is None:
        return GatePower(sentence="No policy was given (--policy), so the gate's ability to detect regressions is unknown.")
    newest = newest or next(iter(results), None)
    if newest is None or not _has_regression_check(policy, newest):
        return GatePower(
            sentence="The policy does not compare this scenario with earlier releases. It checks only the scenario's limit."
        )
    rules = policy.regression
    assert rules is not None, "load refuses a requirement that compares without saying how"
    valid = [one for one in results if one.counts]
    same_build = [one for one in valid if _build_identity(one) == _build_identity(newest)]
    window = next(iter(distinct_windows([newest])), 0)
    runs = sum(find_objective(run, objective) is not None for one in filter_by_window(same_build, window) for run in one.runs)
    before = [one for one in valid if _is_baseline_candidate(one, newest, rules, now=now)]
    earlier = group_releases(filter_by_window(before, window), rules.baseline)
    samples = [(one.name, measured_sample(one.runs, objective)) for one in earlier]
    samples = [(name, old) for name, old in samples if old.runs >= rules.baseline.at_least]
    if not samples:
        needed = format_count(rules.baseline.at_least, "run")
        return GatePower(sentence=f"No earlier release has the {needed} that a comparison needs, so only the limit is checked.")
    branch_note = f" on {branch}" if branch else ""
    baselines = " and ".join(f"{old.runs} ({name})" for name, old in samples)
    return GatePower(
        sentence=f"The newest build{branch_note} has {format_count(runs, 'run')} to compare with earlier builds: {baselines}.",
        regressions=tuple(_estimate_regression_powers(objective, runs, samples, rules)),
    )


def _has_regression_check(policy: Policy, newest: PastScenario) -> bool:
    """Return whether the policy compares the scenario of this result with earlier releases."""
    return policy.regression is not None and any(
        one.regression and newest.scenario in select_scenarios(one, [newest]) for one in policy.requirements
    )


def _build_identity(result: PastScenario) -> object:
    """Return a value that identifies the build of a result: its commit, or else its whole subject."""
    return result.subject.get("commit") or result.subject


def _is_baseline_candidate(result: PastScenario, newest: PastScenario, rules: Regression, *, now: int) -> bool:
    """Return whether the release gate would use a result as an earlier reference when it checks ``newest`` for regressions."""
    baseline = rules.baseline
    before = now - baseline.lag.ns if baseline.until is None else min(baseline.until, now - baseline.lag.ns)
    fits = baseline.subject.items() <= result.subject.items()
    return fits and result.at < before and _build_identity(result) != _build_identity(newest)


def _estimate_regression_powers(
    objective: str, runs: int, samples: BaselineSamples, rules: Regression
) -> list[RegressionPower]:
    """Estimate the gate's power to detect each simulated slowdown, and an increased failure rate.

    Each estimate uses the baseline release with the highest power, because being worse than one release is enough.
    """
    found = []
    if any(len(old.times) >= rules.baseline.at_least for _, old in samples):
        for factor, name in SLOWDOWNS:
            power = partial(_slowdown_power, objective, factor=factor, samples=samples, rules=rules)
            found.append(_describe_power(name, runs, power))
    failure_label = f"a failure rate of {format_share(rules.alternative.fails.value)}"
    return [*found, _describe_power(failure_label, runs, lambda count: _comparison_power(objective, count, samples, rules))]


def _describe_power(regression: str, runs: int, power: Callable[[int], float]) -> RegressionPower:
    """Describe the gate's power to detect a regression with ``runs`` runs, and how many runs would be enough.

    ``power`` returns the statistical power for a number of runs.
    """
    current = power(runs)
    prefix = f"with {format_count(runs, 'run')}"
    if current >= SUFFICIENT_POWER:
        return RegressionPower(
            sentence=f"{prefix}, the gate detects {regression} in {format_share(current)} of cases", today=current
        )
    summary = (
        f"cannot detect {regression}"
        if current < _NEGLIGIBLE_POWER
        else f"detects {regression} in only {format_share(current)} of cases"
    )
    for count in CANDIDATE_RUN_COUNTS:
        if count > runs and (improved := power(count)) >= SUFFICIENT_POWER:
            return RegressionPower(
                sentence=f"{prefix}, the gate {summary}; with {count} runs, it would detect it in {format_share(improved)}",
                today=current,
            )
    return RegressionPower(
        sentence=f"{prefix}, the gate {summary}; even {max(CANDIDATE_RUN_COUNTS)} runs would not reach "
        f"{format_share(SUFFICIENT_POWER)}",
        today=current,
    )


def _slowdown_power(objective: str, runs: int, *, factor: float, samples: BaselineSamples, rules: Regression) -> float:
    """Return the probability that the release gate detects a build whose recovery times are ``factor`` times longer.

    The build has ``runs`` runs. Of the earlier releases in ``samples``, the one that gives the highest probability is used.
    """
    return max(
        _comparison_power(
            objective, runs, samples, _with_slower_share(rules, _share_of_slower_pairs(old.times, factor)), release=name
        )
        for name, old in samples
        if len(old.times) >= rules.baseline.at_least
    )


def _with_slower_share(rules: Regression, share: float) -> Regression:
    """Return a copy of the gate's regression rules that assumes a slowdown of a given size when it computes power.

    ``share`` is the share of pairs of an old and a new run in which the new run is slower.
    """
    return structs.replace(rules, alternative=structs.replace(rules.alternative, slower=Ratio(share)))


def _share_of_slower_pairs(times: Sequence[TimeInterval], factor: float) -> float:
    """Estimate how often a run that is slowed down by ``factor`` is certainly slower than an original run.

    The result is a share of all pairs of ``times``. It is rounded down and is never 100 %, because n runs can show at most n /
    (n + 1).
    """
    slow = [TimeInterval(int(one.lo * factor), None if one.hi is None else int(one.hi * factor)) for one in times]
    share = min(count_slower_pairs(times, slow) / (len(times) ** 2), len(times) / (len(times) + 1))
    return floor(share * 100) / 100


def _comparison_power(objective: str, runs: int, samples: BaselineSamples, rules: Regression, *, release: str = "") -> float:
    """Return the statistical power of the release gate's regression test for a build with ``runs`` runs.

    The test compares recovery times with the earlier release named ``release``, or failure rates if that is empty.
    """
    if not runs:
        return 0.0
    # Keep the other releases, which share the significance level, but drop their times to save computation.
    baselines = [(name, old if name == release else structs.replace(old, times=())) for name, old in samples]
    new = ObjectiveSample(runs=runs, failures=0, times=(TimeInterval(0, 1),) * runs if release else ())
    comparisons = compare_samples(objective, new=new, earlier=baselines, rules=rules)
    return max((one.power for one in comparisons if one.kind == ("time" if release else "failures")), default=0.0)
