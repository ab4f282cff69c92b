"""An explanation of which runs a comparison needs before it can detect a regression."""

from __future__ import annotations

from collections.abc import Sequence
from math import comb

from meshkit_chaos.gate.decision import Comparison
from meshkit_chaos.gate.exact_tests import fisher_least
from meshkit_chaos.gate.policy import MOST_BASELINE_RUNS, Regression
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.history.striking import windows_of
from meshkit_chaos.judge.phrases import counted, say


def what_lacks(comparisons: Sequence[Comparison], own: Sequence[PastScenario], rules: Regression) -> str:
    """Describe how many more runs of the build, or of the baseline, are needed to detect a regression.

    ``comparisons`` are of one objective, and all of them are underpowered.
    """
    if not comparisons:
        over = " or ".join(say(window) for window in windows_of(own) if window > 0)
        alike = f" with the same injection window of {over}" if over else ""
        return f"no earlier release has {counted(rules.baseline.at_least, 'run')} of this scenario{alike}"
    new = sum(len(one.runs) for one in own)
    best = max(comparisons, key=lambda one: one.old)
    old = next((count for count in range(best.old, MOST_BASELINE_RUNS + 1) if _sees(best.level, count, new, rules)), None)
    if old is not None:
        return f"{best.release} has {counted(best.old, 'run')}, and {old} are needed"
    more = next((count for count in range(new, MOST_BASELINE_RUNS + 1) if _sees(best.level, best.old, count, rules)), None)
    needed = f", and {more} are needed" if more is not None else ", and no number of runs is enough with so few baseline runs"
    return f"this build has {counted(new, 'run')}{needed}"


def _sees(level: float, old: int, new: int, rules: Regression) -> bool:
    """Return whether the worst outcome would be significant: all new runs fail, or are slower than all old runs."""
    failures = new >= rules.minimum_failures and fisher_least(old_failures=0, old_runs=old, new_runs=new) <= level
    return failures or 1 / comb(old + new, new) <= level
