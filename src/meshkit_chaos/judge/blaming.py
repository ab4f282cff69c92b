"""Determines whether a fault caused a failure, by comparing a scenario's runs with control runs.

Each failed objective is attributed to the system or to the fault, or left open. The result is added to the findings, and never
changes a verdict.

The fault is blamed only if chance would explain the extra failures in at most one case out of twenty. This is Fisher's exact
test, whose bound holds for every repeat plan, even one that stops early (R. A. Fisher, *Statistical Methods for Research
Workers*, 5th ed., 1934, section 21.02).
"""

from __future__ import annotations

from collections.abc import Sequence
from math import comb
from typing import Final

from msgspec import structs

from meshkit_chaos.judge.phrases import counted
from meshkit_chaos.judge.repeats import objective_verdicts
from meshkit_chaos.judge.verdict import Blame, Doing, Finding, Verdict

LEVEL: Final = 0.05
"""The highest probability of blaming a harmless fault for the failure of an objective."""


def by_chance(failures: int, runs: int, *, control_failures: int, control_runs: int) -> float:
    """Return the probability of at least this many failures in the runs with the fault, if the fault had no effect."""
    both, every = failures + control_failures, runs + control_runs
    ways = sum(comb(both, k) * comb(every - both, runs - k) for k in range(failures, min(both, runs) + 1))
    return ways / comb(every, runs)


def blamed(runs: Sequence[Verdict], controls: Sequence[Verdict]) -> tuple[Blame, ...]:
    """Determine for each failed objective whether the fault caused it. Return nothing if there are no control runs."""
    if not controls:
        return ()
    failed = dict.fromkeys(name for run in runs for name, verdict in objective_verdicts(run).items() if verdict == "fail")
    return tuple(_blame(name, _rate(name, runs), _rate(name, controls)) for name in failed)


def told(run: Verdict, blames: Sequence[Blame]) -> Verdict:
    """Return the run's verdict with the attribution appended to the finding of each failed objective."""
    said = {blame.objective: blame.sentence for blame in blames}
    if not said:
        return run
    return structs.replace(run, findings=tuple(_told(finding, said.get(finding.id, "")) for finding in run.findings))


def _told(finding: Finding, sentence: str) -> Finding:
    """Append a sentence to a finding if it reports a failed objective."""
    if finding.about != "objective" or finding.verdict != "fail" or not sentence:
        return finding
    return structs.replace(finding, sentence=f"{finding.sentence}; {sentence}")


def _rate(name: str, runs: Sequence[Verdict]) -> tuple[int, int]:
    """Return the number of runs in which an objective failed, and the number in which it passed or failed."""
    said = [objective_verdicts(run).get(name) for run in runs]
    return said.count("fail"), said.count("fail") + said.count("pass")


def _blame(name: str, faulted: tuple[int, int], control: tuple[int, int]) -> Blame:
    """Attribute one objective's failures, given the (failures, runs) counts with and without the fault."""
    (failures, runs), (without, control_runs) = faulted, control
    both = f"{failures} of {counted(runs, 'run')} with the fault failed, {without} of {control_runs} without it"
    doing: Doing
    if control_runs and by_chance(failures, runs, control_failures=without, control_runs=control_runs) <= LEVEL:
        doing, sentence = "fault", f"the fault causes this failure: {both}"
    elif without and without * runs * _MUCH_LESS >= failures * control_runs:
        doing, sentence = "mesh", f"this also fails without the fault: {both}"
    elif control_runs:
        doing, sentence = (
            "open",
            f"it is unclear whether the fault causes this failure: {both}, which may be chance{_enough(failures)}",
        )
    else:
        doing, sentence = (
            "open",
            "it is unclear whether this also fails without the fault, because no control run passed or failed",
        )
    return Blame(
        objective=name,
        doing=doing,
        failures=failures,
        runs=runs,
        control_failures=without,
        control_runs=control_runs,
        sentence=sentence,
    )


def _enough(failures: int) -> str:
    """Suggest a larger repeat plan if there are too few failures to be significant, or return an empty string."""
    return " (`repeats: {up_to: 5, fail_at: 3}` gives enough runs to find out)" if failures < _LEAST else ""


_MUCH_LESS: Final = 2
"""The system itself is blamed if it fails at least half as often without the fault as with it."""
_LEAST: Final = 3
"""The fewest failures that can be significant against control runs without failures."""
