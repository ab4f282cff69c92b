"""Selection of the one measurement, reason and hint that summarise a scenario in a table row."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from msgspec import Struct

from meshkit_chaos.judge.stay_within_threshold_objectives import TOLERATED
from meshkit_chaos.judge.unevaluated_outage_hint import UNEVALUATED_HINT
from meshkit_chaos.judge.verdict_and_finding_types import Finding, Measurement, Repetition, Verdict
from meshkit_chaos.report.shared_labels_and_formats import explain_run_verdict, find_run_hint, limit_usage


class KeyMeasurement(Struct, frozen=True):
    """The one measured recovery time that a summary table shows for a scenario, with its finding and run.

    ``of`` is the number of measurements from which it was chosen.
    """

    finding: Finding
    measured: Measurement
    run: Verdict
    of: int


def find_key_measurement(repetition: Repetition, runs: Iterable[Verdict]) -> KeyMeasurement | None:
    """Return the recovery time of the objective that decided a scenario, or None if that objective measured none.

    Another objective's time would read as the reason for the verdict. Of several, the one that uses the largest share of its
    limit is chosen.
    """
    findings = [(run, finding) for run in runs for finding in run.findings if not finding.informational]
    deciding = [
        (run, finding)
        for run, finding in findings
        if finding.verdict == repetition.verdict == repetition.objectives.get(finding.id, repetition.verdict)
    ]
    deciding = [(run, finding) for run, finding in deciding if finding.excused] or deciding
    count = sum(finding.measured is not None for _, finding in deciding)
    candidates = (KeyMeasurement(finding, finding.measured, run, count) for run, finding in deciding if finding.measured)
    return max(candidates, key=lambda candidate: limit_usage(candidate.finding), default=None)


def explain_scenario_verdict(repetition: Repetition, runs: Sequence[Verdict]) -> str:
    """Return why a scenario has its verdict: the reason of its only run, or the summary of its repeated runs.

    If the runs varied the injection time, the text adds which times they covered, because a pass proves nothing about other
    times.
    """
    only = runs[0] if len(runs) == len(repetition.runs) == 1 else None
    why = explain_run_verdict(only) if only and only.verdict == repetition.verdict else repetition.sentence
    return f"{why}; {repetition.struck.sentence}" if repetition.struck is not None else why


def list_attempts(runs: Sequence[Verdict]) -> list[str]:
    """Describe every run of a scenario, if it has several and one of them was undecided. Equal results share a line."""
    if len(runs) < 2 or all(run.verdict in ("pass", "fail") and not _list_excused(run) for run in runs):
        return []
    numbers: dict[str, list[str]] = {}
    for number, run in enumerate(runs, 1):
        reason = (" on a busy machine" if run.busy else "") if run.verdict == "pass" else f": {explain_run_verdict(run)}"
        reason += "".join(f"; {miss}" for miss in _list_excused(run) if run.verdict == "fail")
        numbers.setdefault(run.verdict + reason, []).append(str(number))
    return [f"run{'s' * (len(own) > 1)} {', '.join(own)}: {result}" for result, own in numbers.items()]


def _list_excused(run: Verdict) -> list[str]:
    return [finding.sentence for finding in run.findings if finding.excused and not finding.informational]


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
    passed = (finding for run in runs for finding in run.findings if finding.invariant and finding.verdict == "pass")
    return list({one.id: one.sentence for one in passed if TOLERATED in one.sentence}.values())
