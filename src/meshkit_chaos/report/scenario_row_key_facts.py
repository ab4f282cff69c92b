"""Selection of the one measurement, reason and hint that summarise a scenario in a table row."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from msgspec import Struct

from meshkit_chaos.judge.stay_within_threshold_objectives import TOLERATED
from meshkit_chaos.judge.unevaluated_outage_hint import UNEVALUATED_HINT
from meshkit_chaos.judge.verdict_and_finding_types import Finding, Measurement, Repetition, Verdict
from meshkit_chaos.report.shared_labels_and_formats import URGENCY, explain_run_verdict, find_run_hint, limit_usage


class KeyMeasurement(Struct, frozen=True):
    """The one measured recovery time that a summary table shows for a scenario, with its finding and run.

    ``of`` is the number of measurements from which it was chosen.
    """

    finding: Finding
    measured: Measurement
    run: Verdict
    of: int


def find_key_measurement(repetition: Repetition, runs: Iterable[Verdict]) -> KeyMeasurement | None:
    """Return the measured finding that best explains a scenario's verdict, or None if there is none.

    It is the most urgent one and, among equals, the one that uses the largest share of its limit.
    """
    candidates = [(run, f, f.measured) for run in runs for f in run.findings if f.measured is not None and not f.informational]
    if not candidates:
        return None

    def rank(item: tuple[Verdict, Finding, Measurement]) -> tuple[bool, int, float]:
        """Return the sort key for choosing the measurement that best explains a scenario's verdict.

        A finding with the scenario's verdict comes first, then the most urgent, then the one that uses the largest share of its
        limit.
        """
        _, finding, _ = item
        return finding.verdict != repetition.verdict, URGENCY[finding.verdict], -limit_usage(finding)

    run, finding, measured = min(candidates, key=rank)
    if repetition.verdict == "fail" and finding.verdict != "fail":
        return None  # another objective's time would read as the cause of the failure
    return KeyMeasurement(finding, measured, run, len(candidates))


def explain_scenario_verdict(repetition: Repetition, runs: Sequence[Verdict]) -> str:
    """Return why a scenario has its verdict: the reason of its only run, or the summary of its repeated runs.

    If the runs varied the injection time, the text adds which times they covered, because a pass proves nothing about other
    times.
    """
    only = runs[0] if len(runs) == len(repetition.runs) == 1 else None
    why = explain_run_verdict(only) if only and only.verdict == repetition.verdict else repetition.sentence
    return f"{why}; {repetition.struck.sentence}" if repetition.struck is not None else why


def find_scenario_hint(repetition: Repetition, runs: Iterable[Verdict]) -> str:
    """Return the troubleshooting hint of a run that has the scenario's verdict, or "" if there is nothing to do."""
    if repetition.verdict == "pass":
        return next((finding.hint for run in runs for finding in run.findings if UNEVALUATED_HINT in finding.hint), "")
    return next((hint for run in runs if run.verdict == repetition.verdict and (hint := find_run_hint(run))), "")


def list_noted_problems(runs: Iterable[Verdict]) -> list[str]:
    """Return the distinct problems that the runs noted without changing their verdicts, such as a service's restart."""
    findings = (finding for run in runs for finding in run.findings)
    return list(dict.fromkeys(one.sentence for one in findings if one.about == "outcome" and one.id.startswith("problem-")))


def list_tolerated_violations(runs: Iterable[Verdict]) -> list[str]:
    """Describe each invariant that passed although it was violated for a while, such as by two primaries."""
    passed = (one for run in runs for one in run.findings if one.invariant and one.verdict == "pass")
    return list({one.id: one.sentence for one in passed if TOLERATED in one.sentence}.values())
