"""The labels and formats that all reports share, and the facts that summarise a scenario in one row."""

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Final

from msgspec import Struct

from meshkit_chaos.base.escaping import escape_unprintable, one_line
from meshkit_chaos.base.formatting import format_count, format_duration, format_interval, format_lower_bound
from meshkit_chaos.base.redaction.credentials import format_command
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.failure_causes import CRASH_PREFIX, FAILED_START_PREFIX
from meshkit_chaos.verdict.journal.executables import is_simulated
from meshkit_chaos.verdict.model import (
    EnvironmentName,
    Finding,
    InvocationVerdict,
    Measurement,
    OutcomeName,
    Repetition,
    Verdict,
    VerdictName,
    exit_code,
)
from meshkit_chaos.verdict.objectives.blind_spots import UNEVALUATED_HINT
from meshkit_chaos.verdict.objectives.stay import TOLERATED
from meshkit_chaos.verdict.validity.checks import FAULT_FREE_HINT
from meshkit_chaos.verdict.validity.environment import REPAIR_HINT, TORN_DOWN_HINT
from meshkit_chaos.verdict.validity.fault_free import FAULT_FREE_ID
from meshkit_chaos.verdict.validity.machine_load import MACHINE_RESOURCES_ID

VERDICT_LABELS: Final[dict[VerdictName, str]] = {
    "pass": "Pass",
    "fail": "Fail",
    "inconclusive": "Inconclusive",
    "invalid": "Invalid",
    "not-run": "Not run",
}
VERDICT_SYMBOLS: Final[dict[VerdictName, str]] = {"pass": "✓", "fail": "✗", "inconclusive": "?", "invalid": "!", "not-run": "–"}
VERDICT_MEANINGS: Final[dict[VerdictName, str]] = {
    "pass": "every objective that counts was measured and met",
    "fail": "an objective was missed, a member crashed, or the system did not recover",
    "inconclusive": "the measurements are incomplete, or too close to a limit to decide",
    "invalid": "the experiment did not work as planned, so it shows nothing about the system",
    "not-run": "never started",
}
ENVIRONMENT_STATES: Final[dict[EnvironmentName, str]] = {
    "clean": "clean: no fault remains, and that was verified",
    "dirty": "dirty: the rollback did not restore it",
    "unknown": "unknown: the rollback was not verified",
    "untouched": "untouched: nothing was injected",
}
SIMULATED_NOTE: Final = "simulated: no real member ran, so this is no evidence about a real build"
OUTCOME_LABELS: Final[dict[OutcomeName, str]] = {
    "completed": "the run completed",
    "aborted": "the run was aborted",
    "crashed": "the run crashed",
    "not-run": "the run never started",
}
# The sort order of verdicts in reports, with those that need attention first.
URGENCY: Final[dict[VerdictName, int]] = {"fail": 0, "invalid": 1, "inconclusive": 2, "not-run": 3, "pass": 4}


def describe_environment_state(state: EnvironmentName, runs: Sequence[Verdict]) -> str:
    """Describe the state in which runs left their environment, noting if it was torn down or had no faults."""
    if state == "dirty" and was_torn_down(runs):
        return "dirty: the rollback did not restore it, and it has since been torn down"
    fault_free = [any(finding.id == FAULT_FREE_ID for finding in run.findings) for run in runs]
    return "clean: no fault was injected" if state == "clean" and fault_free and all(fault_free) else ENVIRONMENT_STATES[state]


def was_torn_down(runs: Sequence[Verdict]) -> bool:
    """Return whether runs failed to restore their environments, but all of those have since been torn down.

    Nothing needs recovering in that case.
    """
    dirty = [run for run in runs if run.environment == "dirty"]
    return bool(dirty) and all(any(finding.hint == TORN_DOWN_HINT for finding in run.findings) for run in dirty)


def needs_repair(runs: Sequence[Verdict]) -> bool:
    """Return whether a run left a change that ``recover`` cannot undo, such as an irreversible upgrade."""
    return any(finding.hint == REPAIR_HINT for run in runs for finding in run.findings)


def was_simulated(invocation: InvocationVerdict) -> bool:
    """Return whether any run of an invocation used a simulated system."""
    return any(is_simulated(run.binaries) for run in invocation.runs)


def describe_exit_code(invocation: InvocationVerdict) -> str:
    """Return an invocation's exit code with an explanation, such as "exit 1: a scenario failed"."""
    advice = REPAIR_HINT if needs_repair(invocation.runs) else "run `meshkit-chaos recover --wait 5m` first"
    meanings = {
        0: "exit 0: every scenario passed",
        1: "exit 1: a scenario failed",
        2: "exit 2: not a pass, because evidence is missing or invalid",
        3: f"exit 3: the environment was left dirty; {advice}"
        if not was_torn_down(invocation.runs)
        else "exit 3: the environment was left dirty, but has since been torn down, so there is nothing to recover",
    }
    return meanings[exit_code(invocation)]


def count_verdicts(verdicts: Iterable[VerdictName]) -> tuple[tuple[VerdictName, int], ...]:
    """Return each verdict that occurs with its count, the most urgent first."""
    tally = Counter(verdicts)
    return tuple((name, tally[name]) for name in sorted(tally, key=URGENCY.__getitem__))


def format_number(value: float, digits: int) -> str:
    """Format a number with at most ``digits`` decimals, no trailing zeros, and a typographic minus sign."""
    text = f"{value:.{digits}f}"
    text = text.rstrip("0").rstrip(".") if "." in text else text
    return "0" if text == "-0" else text.replace("-", "−")


def format_span(ns: int) -> str:
    """Format a duration in nanoseconds with a suitable unit and a typographic minus sign."""
    return format_duration(ns).replace("-", "−")


def format_measurement(measured: Measurement) -> str:
    """Format a measured time as ``1.42–1.63 s``, rounded outward, or as ``> 3.2 s`` if no recovery was seen.

    ``0 s`` means that the indicator was already good again.
    """
    return f"> {format_lower_bound(measured.lo)}" if measured.hi is None else format_interval(measured.lo, measured.hi)


def format_limit(measured: Measurement) -> str:
    return format_duration(measured.limit)


def counting_findings(verdict: Verdict) -> tuple[Finding, ...]:
    """Return the findings that affect a run's verdict, the most urgent first, and objectives first among equals."""
    relevant = (finding for finding in verdict.findings if not finding.informational)
    return tuple(sorted(relevant, key=lambda finding: (URGENCY[finding.verdict], finding.about != "objective")))


def _deciding_findings(verdict: Verdict) -> list[Finding]:
    """Return the findings (results of objectives and checks) that determined a run's verdict, most informative first."""
    found = [finding for finding in counting_findings(verdict) if finding.verdict == verdict.verdict]
    if causes := [finding for finding in found if finding.id.startswith((FAILED_START_PREFIX, CRASH_PREFIX))]:
        return causes + [finding for finding in found if finding not in causes]
    if verdict.verdict == "inconclusive" and verdict.outcome in ("aborted", "crashed"):
        return sorted(found, key=lambda finding: finding.about != "outcome")
    if unproved := [finding for finding in found if finding.id.startswith("fault-bit")]:  # it explains the objectives
        return unproved + [finding for finding in found if finding not in unproved]
    return sorted(found, key=lambda finding: (not finding.excused, -limit_usage(finding)))


def limit_usage(finding: Finding) -> float:
    """Return a finding's measured time as a multiple of its limit, or 0 if it has no time or no limit."""
    measured = finding.measured
    if measured is None or not measured.limit:
        return 0.0
    return (measured.lo if measured.hi is None else measured.hi) / measured.limit


def find_run_hint(verdict: Verdict) -> str:
    """Return the first troubleshooting hint for a run that did not pass, and the machine's load if evidence is missing.

    A hint from any finding but the main one is prefixed with that finding's sentence.
    """
    findings = _deciding_findings(verdict) if verdict.verdict != "pass" else []
    hints = [
        hint if finding is findings[0] else f"{finding.sentence}: {hint}"
        for finding in findings
        if (hint := finding.hint.partition(FAULT_FREE_HINT)[0].rstrip("; "))
    ][:1]
    if findings and findings[0].lacks_evidence:
        hints += (f"{one.sentence}: {one.hint}" for one in verdict.findings if one.id == MACHINE_RESOURCES_ID and one.hint)
    return "; also, ".join(hints)


def explain_run_verdict(verdict: Verdict) -> str:
    """Return one sentence that explains why a run has its verdict."""
    deciding = _deciding_findings(verdict)
    if not deciding:
        return f"{OUTCOME_LABELS[verdict.outcome]}; there are no further details"
    if verdict.verdict != "pass":
        return deciding[0].sentence
    met = sum(finding.about == "objective" for finding in deciding)
    held = sum(finding.about == "assumption" for finding in deciding)
    if (fault_free := next((finding for finding in deciding if finding.id == FAULT_FREE_ID), None)) is not None:
        return f"{format_count(met, 'objective')} met; {fault_free.sentence}"
    return f"{format_count(met, 'objective')} met, {format_count(held, 'validity check')} passed"


def format_repro_command(file: str, verdict: Verdict, target_options: tuple[str, ...] = ()) -> str:
    """Return the shell command that repeats a run with the same environment, seed, variables and injection offset."""
    argv = ["meshkit-chaos", "run", one_line(verdict.scenario), "--file", one_line(file), "--seed", str(verdict.seed)]
    argv += map(one_line, target_options)
    for name in verdict.given:
        argv += ["--var", escape_unprintable(f"{name}={verdict.variables.get(name, '')}")]
    argv += ["--offset", str(Duration(verdict.moment))] if verdict.moment is not None else []
    return format_command(argv)


def format_subject(subject: dict[str, str]) -> str:
    """Format the labels of the build under test as ``key=value`` pairs, or as "not specified"."""
    return ", ".join(one_line(f"{key}={value}") for key, value in subject.items()) or "not specified"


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
    """Return why a scenario has its verdict: the reason of its only run, or the summary of its runs and the last failure.

    If the runs varied the injection time, the text adds which times they covered, because a pass proves nothing about other
    times.
    """
    only = runs[0] if len(runs) == len(repetition.runs) == 1 else None
    why = explain_run_verdict(only) if only and only.verdict == repetition.verdict else repetition.sentence
    if only is None and repetition.verdict == "fail" and (failed := [run for run in runs if run.verdict == "fail"]):
        why += f": {explain_run_verdict(failed[-1])}"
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
