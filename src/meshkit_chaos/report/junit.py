"""An invocation's results as JUnit XML, with one suite per scenario and one case per objective.

Further cases cover assumptions, the outcome and the environment. A missed objective is a ``<failure>``, and anything else that
is not a pass is an ``<error>``. Names contain no measured values, so CI can track a case over time. The suite of a scenario
that did not pass has at least one failure or error.

CI systems identify a case by ``classname`` and ``name``. The classname therefore includes the environment class and the
cluster, so that a pass in one place cannot replace a failure in another. Suite and case names are the same everywhere.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from msgspec import Struct

from meshkit_chaos.base.escaping import one_line
from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.report.junit_writer import Case, CaseProblem, Suite, qualify_classname, render_junit
from meshkit_chaos.report.labels import (
    ENVIRONMENT_STATES,
    OUTCOME_LABELS,
    VERDICT_MEANINGS,
    explain_run_verdict,
    format_limit,
    format_measurement,
    format_subject,
)
from meshkit_chaos.verdict.failure_causes import cause_of, is_cause
from meshkit_chaos.verdict.journal.executables import is_simulated
from meshkit_chaos.verdict.model import (
    Finding,
    InvocationVerdict,
    Repetition,
    Verdict,
    VerdictName,
    worst_verdict,
)

_FAILURE_TYPES: Final[dict[VerdictName, str]] = {
    "fail": "objective missed",
    "inconclusive": "inconclusive",
    "invalid": "invalid",
    "not-run": "not run",
}


class _Result(Struct, frozen=True, kw_only=True):
    """The result of one case. ``headline`` is the message of its failure or error, and ``details`` is the text below that."""

    name: str
    verdict: VerdictName
    headline: str
    details: tuple[str, ...] = ()
    seconds: float = 0.0


def junit_xml(invocation: InvocationVerdict, *, durations: Mapping[str, float] | None = None) -> bytes:
    """Render an invocation's results as UTF-8 JUnit XML. ``durations``: seconds by run id, for the time attributes."""
    times = durations or {}
    suites = []
    for repetition in _all_scenarios(invocation):
        runs = tuple(run for run in invocation.runs if run.scenario == repetition.scenario)
        suites.append(_scenario_suite(repetition, runs=runs, times=times, invocation=invocation))
    if extra := _invocation_cases(invocation, suites):
        classname = _classname("invocation", runs=(), invocation=invocation)
        suites.append(Suite(name="invocation", cases=[_to_junit_case(case, classname=classname) for case in extra]))
    return render_junit("meshkit-chaos", suites)


def _all_scenarios(invocation: InvocationVerdict) -> tuple[Repetition, ...]:
    """Return the results of all scheduled scenarios, plus any other scenario that has a run, so that no result is lost."""
    known = {repetition.scenario for repetition in invocation.scenarios}
    unlisted_runs = {run.scenario: run for run in invocation.runs if run.scenario not in known}
    unannounced = tuple(
        Repetition(
            scenario=run.scenario,
            title=run.title,
            verdict=worst_verdict((run.verdict, "inconclusive")),
            sentence="this scenario has a result, but is not listed in the invocation's log",
            runs=(run.run,),
        )
        for run in unlisted_runs.values()
    )
    return (*invocation.scenarios, *unannounced)


def _invocation_cases(invocation: InvocationVerdict, suites: list[Suite]) -> tuple[_Result, ...]:
    """Return a JUnit case for an overall problem that no scenario's suite shows, if there is one.

    The problem is that there are no results, that the environment was not restored, or that the overall verdict is not a pass.
    """
    if not suites:
        return (
            _Result(
                name="nothing was judged", verdict="inconclusive", headline=f"nothing was evaluated: {invocation.sentence}"
            ),
        )
    has_problem = any(case.problem for suite in suites for case in suite.cases)
    if invocation.environment == "dirty" and not has_problem:
        return (_Result(name="environment", verdict="invalid", headline=f"environment {ENVIRONMENT_STATES['dirty']}"),)
    if invocation.verdict != "pass" and not has_problem:
        return (_Result(name="verdict", verdict=invocation.verdict, headline=invocation.sentence),)
    return ()


def _classname(name: str, *, runs: tuple[Verdict, ...], invocation: InvocationVerdict) -> str:
    """Return a suite's JUnit classname, qualified by the environment class and the cluster.

    A scenario without a result takes the environment class from the other runs, so that its cases keep their identity.
    """
    environment = next((run.environment_class for run in (*runs, *invocation.runs) if run.environment_class), "")
    return qualify_classname(name, environment=environment, cluster=invocation.subject.get("cluster", ""))


def _scenario_suite(
    repetition: Repetition, *, runs: tuple[Verdict, ...], times: Mapping[str, float], invocation: InvocationVerdict
) -> Suite:
    """Build a scenario's JUnit suite, with cases for its findings, missing runs, outcome and environment."""
    cases = (
        *_finding_cases(repetition, runs),
        *_missing_run_cases(repetition, runs),
        _outcome_case(repetition, runs=runs, times=times),
        *_environment_case(runs),
    )
    if repetition.verdict != "pass" and all(case.verdict == "pass" for case in cases):
        cases = (*cases, _Result(name="verdict", verdict=repetition.verdict, headline=repetition.sentence))
    classname = _classname(repetition.scenario, runs=runs, invocation=invocation)
    covered = (repetition.struck.sentence,) if repetition.struck is not None else ()
    return Suite(
        name=repetition.scenario,
        cases=[_to_junit_case(case, classname=classname) for case in cases],
        properties=_build_properties(repetition, runs=runs, invocation=invocation),
        output="\n".join((repetition.sentence, *covered, *_informational_lines(runs))),
    )


def _build_properties(repetition: Repetition, *, runs: tuple[Verdict, ...], invocation: InvocationVerdict) -> dict[str, str]:
    """Return the properties of a scenario's suite, without absolute paths or secrets."""
    values = {
        "title": repetition.title,
        "verdict": repetition.verdict,
        "flaky": "yes" if repetition.flaky else "no",
        "severity": repetition.severity,
        "owner": repetition.owner or "not stated",
        "subject": format_subject(invocation.subject),
        "runs": str(len(repetition.runs)),
    }
    if runs:
        values |= {"environment class": runs[0].environment_class, "seed": str(runs[0].seed), "tool": runs[0].tool}
    if any(is_simulated(run.binaries) for run in runs):
        values["simulated"] = "yes"
    if invocation.what_if:
        values["what-if"] = "evaluated with different thresholds than the recorded ones"
    return values


def _case_name(finding: Finding) -> str:
    """Return the JUnit case name for a finding, such as "objective: one-leader"."""
    own = finding.id if finding.id not in ("", finding.about) else ""
    return one_line(f"{finding.about}: {own}" if own else finding.about)


def _informational_lines(runs: Iterable[Verdict]) -> list[str]:
    return [
        f"informational, does not affect the verdict: {finding.id}: {finding.verdict}: {finding.sentence}"
        for run in runs
        for finding in run.findings
        if finding.informational
    ]


def _finding_cases(repetition: Repetition, runs: tuple[Verdict, ...]) -> tuple[_Result, ...]:
    """Return one JUnit case for each objective and each validity check (assumption) of a scenario, across all its runs.

    A crash, a failed verification and an objective without a result get a case too.
    """
    grouped: dict[str, list[tuple[Verdict, Finding]]] = {}
    for run in runs:
        for finding in run.findings:
            if not finding.informational and (finding.about in ("objective", "assumption") or cause_of(finding)):
                grouped.setdefault(_case_name(finding), []).append((run, finding))
    cases = [_finding_case(name, repetition=repetition, findings=found) for name, found in grouped.items()]
    for objective, verdict in repetition.objectives.items():
        name = one_line(f"objective: {objective}")
        if name not in grouped and not is_cause(objective):
            result: VerdictName = worst_verdict((verdict, "inconclusive"))
            cases.append(_Result(name=name, verdict=result, headline=f"{objective}: no run has a finding about this objective"))
            grouped[name] = []
    return tuple(cases)


def _finding_case(name: str, *, repetition: Repetition, findings: list[tuple[Verdict, Finding]]) -> _Result:
    """Combine the results of all runs for one objective or validity check (assumption) into one JUnit case.

    The verdict comes from the scenario's rules for repeated runs if they cover the finding, and is otherwise the worst of the
    runs.
    """
    worst = worst_verdict(finding.verdict for _, finding in findings)
    about, identity = findings[0][1].about, findings[0][1].id
    combined = repetition.objectives.get(identity, worst) if about == "objective" else worst
    if repetition.verdict == "pass" and about != "objective":
        combined = "pass"  # the repeat rules allow these; the details still list them
    sentence = next((f.sentence for _, f in findings if f.verdict == combined), "")
    if not sentence:  # the verdict came from an assumption, not from this objective
        deciding = next((explain_run_verdict(run) for run, _ in findings if run.verdict == combined), repetition.sentence)
        sentence = f"{identity} is {combined}: {deciding}"
    headline = sentence if len(findings) == 1 else f"{sentence} ({_format_tally(findings)})"
    return _Result(name=name, verdict=combined, headline=headline, details=tuple(_repeat_line(*pair) for pair in findings))


def _format_tally(findings: list[tuple[Verdict, Finding]]) -> str:
    """Count the findings' verdicts as text, such as "of 3 runs: 2 pass, 1 fail"."""
    verdicts = [finding.verdict for _, finding in findings]
    parts = [f"{verdicts.count(verdict)} {verdict}" for verdict in dict.fromkeys(verdicts)]
    return f"of {format_count(len(findings), 'run')}: {', '.join(parts)}"


def _repeat_line(run: Verdict, finding: Finding) -> str:
    """Format the result of one objective or check in one run as a line, with its measurement, hint and evidence."""
    measured = f" [{format_measurement(finding.measured)}, limit {format_limit(finding.measured)}]" if finding.measured else ""
    evidence = f" evidence: journal entries {', '.join(map(str, finding.evidence))}" if finding.evidence else ""
    hint = f" hint: {finding.hint}" if finding.hint else ""
    return one_line(f"repeat {run.repeat} (run {run.run}): {finding.verdict}{measured}: {finding.sentence}{hint}{evidence}")


def _missing_run_cases(repetition: Repetition, runs: tuple[Verdict, ...]) -> tuple[_Result, ...]:
    """Return a JUnit error case if any scheduled run of the scenario has no result."""
    finished = {run.run for run in runs}
    missing = [name for name in repetition.runs if name not in finished]
    if not missing:
        return ()
    headline = f"{format_count(len(missing), 'scheduled run')} without a result: {', '.join(missing)}"
    return (_Result(name="announced runs", verdict="inconclusive", headline=headline),)


def _outcome_case(repetition: Repetition, *, runs: tuple[Verdict, ...], times: Mapping[str, float]) -> _Result:
    """Return the JUnit case that shows whether a scenario's runs completed.

    It carries the runs' total time, because the other cases are evaluated afterwards and take none.
    """
    took = sum(times.get(run.run, 0.0) for run in runs)
    if not runs:
        verdict = worst_verdict((repetition.verdict, "inconclusive"))
        return _Result(name="outcome", verdict=verdict, headline=f"no run has a result: {repetition.sentence}")
    broken = [run for run in runs if run.outcome != "completed"]
    details = tuple(
        one_line(f"repeat {run.repeat} (run {run.run}): {OUTCOME_LABELS[run.outcome]}; {explain_run_verdict(run)}")
        for run in runs
    )
    if not broken or repetition.verdict == "pass":
        return _Result(name="outcome", verdict="pass", headline="", details=details, seconds=took)
    first = broken[0]
    verdict = "not-run" if first.outcome == "not-run" else worst_verdict((first.verdict, "inconclusive"))
    verdict = "inconclusive" if verdict == "fail" else verdict
    headline = f"{OUTCOME_LABELS[first.outcome]}: {explain_run_verdict(first)}"
    return _Result(name="outcome", verdict=verdict, headline=headline, details=details, seconds=took)


def _environment_case(runs: tuple[Verdict, ...]) -> tuple[_Result, ...]:
    """Return the JUnit case for the environment's final state, or none if there are no runs.

    A dirty or unverified environment is an error, even if all objectives passed.
    """
    states = dict.fromkeys(run.environment for run in runs)
    for state in ("dirty", "unknown"):
        if state in states:
            sentences = [f.sentence for run in runs for f in run.findings if f.about == "environment" and f.verdict != "pass"]
            verdict: VerdictName = "invalid" if state == "dirty" else "inconclusive"
            return (
                _Result(
                    name="environment",
                    verdict=verdict,
                    headline="; ".join((ENVIRONMENT_STATES[state], *dict.fromkeys(sentences))),
                ),
            )
    details = tuple(ENVIRONMENT_STATES[state] for state in states)
    return (_Result(name="environment", verdict="pass", headline="", details=details),) if runs else ()


def _to_junit_case(case: _Result, *, classname: str) -> Case:
    details, seconds = "\n".join(case.details), max(case.seconds, 0.0)
    is_check = case.name.startswith(("outcome: ", "environment: "))
    if case.verdict == "pass":
        return Case(classname=classname, name=case.name, seconds=seconds, output=details)
    headline = one_line(case.headline) or VERDICT_MEANINGS[case.verdict]
    problem = CaseProblem(
        kind="failure" if case.verdict == "fail" else "error",
        type="check failed" if is_check and case.verdict == "fail" else _FAILURE_TYPES[case.verdict],
        message=headline,
        text=f"{headline}\n{details}" if details else headline,
    )
    return Case(classname=classname, name=case.name, seconds=seconds, problem=problem)
