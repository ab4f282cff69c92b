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

from meshkit_chaos.judge.repeated_run_verdicts import objective_verdicts
from meshkit_chaos.judge.verdict_and_finding_types import Blame, FailureSource, Finding, Verdict
from meshkit_chaos.text_formatting import format_count

SIGNIFICANCE_LEVEL: Final = 0.05
"""The highest probability of blaming a harmless fault for the failure of an objective."""


def fisher_p_value(failures: int, runs: int, *, control_failures: int, control_runs: int) -> float:
    """Return the probability of at least this many failures in the runs with the fault, if the fault had no effect."""
    total_failures, total_runs = failures + control_failures, runs + control_runs
    ways = sum(
        comb(total_failures, k) * comb(total_runs - total_failures, runs - k)
        for k in range(failures, min(total_failures, runs) + 1)
    )
    return ways / comb(total_runs, runs)


def attribute_failures(runs: Sequence[Verdict], controls: Sequence[Verdict]) -> tuple[Blame, ...]:
    """Determine for each failed objective whether the fault caused it, by comparing with control runs without faults.

    Return nothing if there are no control runs.
    """
    if not controls:
        return ()
    failed = dict.fromkeys(name for run in runs for name, verdict in objective_verdicts(run).items() if verdict == "fail")
    return tuple(_attribute_failure(name, _count_failures(name, runs), _count_failures(name, controls)) for name in failed)


def annotate_with_blame(run: Verdict, blames: Sequence[Blame]) -> Verdict:
    """Return a run's verdict in which each failed objective's explanation also states whether the fault caused it."""
    sentences = {blame.objective: blame.sentence for blame in blames}
    if not sentences:
        return run
    return structs.replace(
        run, findings=tuple(_annotate_failure(finding, sentences.get(finding.id, "")) for finding in run.findings)
    )


def _annotate_failure(finding: Finding, sentence: str) -> Finding:
    if finding.about != "objective" or finding.verdict != "fail" or not sentence:
        return finding
    return structs.replace(finding, sentence=f"{finding.sentence}; {sentence}")


def _count_failures(objective: str, runs: Sequence[Verdict]) -> tuple[int, int]:
    """Return the number of runs in which an objective failed, and the number in which it passed or failed."""
    verdicts = [objective_verdicts(run).get(objective) for run in runs]
    return verdicts.count("fail"), verdicts.count("fail") + verdicts.count("pass")


def _attribute_failure(objective: str, faulted: tuple[int, int], control: tuple[int, int]) -> Blame:
    """Decide whether the fault or the system itself caused one objective's failures, or that this is unclear.

    ``faulted`` and ``control`` are the (failures, runs) counts with and without the fault.
    """
    (failures, runs), (control_failures, control_runs) = faulted, control
    counts = f"{failures} of {format_count(runs, 'run')} with the fault failed, {control_failures} of {control_runs} without it"
    source: FailureSource
    if (
        control_runs
        and fisher_p_value(failures, runs, control_failures=control_failures, control_runs=control_runs) <= SIGNIFICANCE_LEVEL
    ):
        source, sentence = "fault", f"the fault causes this failure: {counts}"
    elif control_failures and control_failures * runs * _MAX_RATE_RATIO >= failures * control_runs:
        source, sentence = "mesh", f"this also fails without the fault: {counts}"
    elif control_runs:
        source, sentence = (
            "open",
            f"it is unclear whether the fault causes this failure: {counts}, which may be chance{_more_runs_hint(failures)}",
        )
    else:
        source, sentence = (
            "open",
            "it is unclear whether this also fails without the fault, because no control run passed or failed",
        )
    return Blame(
        objective=objective,
        doing=source,
        failures=failures,
        runs=runs,
        control_failures=control_failures,
        control_runs=control_runs,
        sentence=sentence,
    )


def _more_runs_hint(failures: int) -> str:
    """Suggest a larger repeat plan if there are too few failures to be significant, or return an empty string."""
    return " (`repeats: {up_to: 5, fail_at: 3}` gives enough runs to find out)" if failures < _MIN_FAILURES else ""


_MAX_RATE_RATIO: Final = 2
"""The system itself is blamed if it fails at least half as often without the fault as with it."""
_MIN_FAILURES: Final = 3
"""The fewest failures that can be significant against control runs without failures."""
