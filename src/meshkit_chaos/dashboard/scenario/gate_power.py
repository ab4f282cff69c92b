"""Estimates the gate's statistical power: how likely it is to detect a regression with the current runs.

The estimate uses the gate's own comparison, and the runs that the gate would use as its baseline. A slower build is simulated
by scaling up the times of those runs.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from math import floor
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.gate.comparing import ObjectiveSample, compare_samples, objective_of, old_sample, releases
from meshkit_chaos.gate.exact_tests import Span, sure_wins
from meshkit_chaos.gate.policy import Policy, Regression
from meshkit_chaos.gate.selecting import selected
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.history.striking import struck_alike, windows_of
from meshkit_chaos.judge.phrases import counted, say_share
from meshkit_chaos.slo import Ratio

SLOWER: Final = ((1.5, "a 50 % slowdown"), (2.0, "a 100 % slowdown"))
"""The simulated slowdowns, each as a factor and a description."""
RUNS: Final = (2, 3, 5, 8)
"""The numbers of runs that are tried in order to find one with enough power."""
ENOUGH: Final = 0.8
"""The power from which the gate is described as detecting a regression."""
_BLIND: Final = 0.05
"""The power below which the gate is described as unable to detect a regression."""

Samples = Sequence[tuple[str, ObjectiveSample]]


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


def gate_power(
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
    if newest is None or not _compared(policy, newest):
        return GatePower(
            sentence="The policy does not compare this scenario with earlier releases. It checks only the scenario's limit."
        )
    rules = policy.regression
    assert rules is not None, "load refuses a requirement that compares without saying how"
    counting = [one for one in results if one.counts]
    own = [one for one in counting if _build(one) == _build(newest)]
    window = next(iter(windows_of([newest])), 0)
    runs = sum(objective_of(run, objective) is not None for one in struck_alike(own, window) for run in one.runs)
    before = [one for one in counting if _may_be_baseline(one, newest, rules, now=now)]
    earlier = releases(struck_alike(before, window), rules.baseline)
    samples = [(one.name, old_sample(one.runs, objective)) for one in earlier]
    samples = [(name, old) for name, old in samples if old.runs >= rules.baseline.at_least]
    if not samples:
        needed = counted(rules.baseline.at_least, "run")
        return GatePower(sentence=f"No earlier release has the {needed} that a comparison needs, so only the limit is checked.")
    on = f" on {branch}" if branch else ""
    held = " and ".join(f"{old.runs} ({name})" for name, old in samples)
    return GatePower(
        sentence=f"The newest build{on} has {counted(runs, 'run')} to compare with earlier builds: {held}.",
        regressions=tuple(_seen(objective, runs, samples, rules)),
    )


def _compared(policy: Policy, newest: PastScenario) -> bool:
    """Return whether the policy compares the scenario of this result with earlier releases."""
    return policy.regression is not None and any(
        one.regression and newest.scenario in selected(one, [newest]) for one in policy.requirements
    )


def _build(one: PastScenario) -> object:
    """Return a value that identifies the build of a result: its commit, or else its whole subject."""
    return one.subject.get("commit") or one.subject


def _may_be_baseline(one: PastScenario, newest: PastScenario, rules: Regression, *, now: int) -> bool:
    """Return whether the gate would include a result in the baseline for the ``newest`` build."""
    baseline = rules.baseline
    before = now - baseline.lag.ns if baseline.until is None else min(baseline.until, now - baseline.lag.ns)
    fits = baseline.subject.items() <= one.subject.items()
    return fits and one.at < before and one.verdict in ("pass", "fail") and _build(one) != _build(newest)


def _seen(objective: str, runs: int, samples: Samples, rules: Regression) -> list[RegressionPower]:
    """Estimate the gate's power to detect each simulated slowdown, and an increased failure rate.

    Each estimate uses the baseline release with the highest power, because being worse than one release is enough.
    """
    found = []
    if any(len(old.times) >= rules.baseline.at_least for _, old in samples):
        for factor, name in SLOWER:
            power = partial(_power_of_times, objective, factor=factor, samples=samples, rules=rules)
            found.append(_said(name, runs, power))
    often = f"a failure rate of {say_share(rules.alternative.fails.value)}"
    return [*found, _said(often, runs, lambda count: _power(objective, count, samples, rules))]


def _said(what: str, runs: int, power: Callable[[int], float]) -> RegressionPower:
    """Describe the gate's power to detect a regression with ``runs`` runs, and how many runs would be enough.

    ``power`` returns the statistical power for a number of runs.
    """
    today = power(runs)
    with_today = f"with {counted(runs, 'run')}"
    if today >= ENOUGH:
        return RegressionPower(sentence=f"{with_today}, the gate detects {what} in {say_share(today)} of cases", today=today)
    now = f"cannot detect {what}" if today < _BLIND else f"detects {what} in only {say_share(today)} of cases"
    for count in RUNS:
        if count > runs and (then := power(count)) >= ENOUGH:
            return RegressionPower(
                sentence=f"{with_today}, the gate {now}; with {count} runs, it would detect it in {say_share(then)}",
                today=today,
            )
    return RegressionPower(
        sentence=f"{with_today}, the gate {now}; even {max(RUNS)} runs would not reach {say_share(ENOUGH)}", today=today
    )


def _power_of_times(objective: str, runs: int, *, factor: float, samples: Samples, rules: Regression) -> float:
    """Return the power to detect a build that is slower by ``factor``, against the most sensitive baseline release."""
    return max(
        _power(objective, runs, samples, _slower(rules, _surely_slower(old.times, factor)), release=name)
        for name, old in samples
        if len(old.times) >= rules.baseline.at_least
    )


def _slower(rules: Regression, share: float) -> Regression:
    """Return the regression rules with an alternative hypothesis in which ``share`` of the run pairs are slower."""
    return structs.replace(rules, alternative=structs.replace(rules.alternative, slower=Ratio(share)))


def _surely_slower(times: Sequence[Span], factor: float) -> float:
    """Return the share of pairs in which a time scaled by ``factor`` is certainly longer than an original time.

    The share is rounded down and is never 100 %, because n runs can show at most n / (n + 1).
    """
    slow = [Span(int(one.lo * factor), None if one.hi is None else int(one.hi * factor)) for one in times]
    share = min(sure_wins(times, slow) / (len(times) ** 2), len(times) / (len(times) + 1))
    return floor(share * 100) / 100


def _power(objective: str, runs: int, samples: Samples, rules: Regression, *, release: str = "") -> float:
    """Return the power of the gate's own comparison: of times against ``release``, or of failures if that is empty."""
    if not runs:
        return 0.0
    # Keep the other releases, which share the significance level, but drop their times to save computation.
    asked = [(name, old if name == release else structs.replace(old, times=())) for name, old in samples]
    new = ObjectiveSample(runs=runs, failures=0, times=(Span(0, 1),) * runs if release else ())
    comparisons = compare_samples(objective, new=new, earlier=asked, rules=rules)
    return max((one.power for one in comparisons if one.kind == ("time" if release else "failures")), default=0.0)
