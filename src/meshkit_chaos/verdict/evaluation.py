"""Computes the verdict of one run from its record. The same record always gives the same bytes.

Assumptions are evaluated first, then the run's outcome and the state of its environment, then the objectives. Another
``Scenario`` can be given to try other thresholds. No error is raised: a check that crashes becomes an inconclusive finding with
the error, and an unreadable record is invalid.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial

from msgspec import UNSET, structs

from meshkit_chaos.base.redaction.settings import comparable
from meshkit_chaos.faults.link_policy import UNLISTED
from meshkit_chaos.scenario.model import Scenario
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Record, without_later_recovery
from meshkit_chaos.verdict.journal.tested_build import members_under_test
from meshkit_chaos.verdict.model import Finding, FindingAbout, Verdict, worst_verdict
from meshkit_chaos.verdict.objectives.blind_spots import account_for_unevaluated_outages, discount_connect_only_probes
from meshkit_chaos.verdict.objectives.dispatch import judge_objective, judge_rollback
from meshkit_chaos.verdict.objectives.restored_workloads import judge_baseline_loads, judge_restored_workloads
from meshkit_chaos.verdict.validity.aborts import judge_outcome, judge_problems, judge_steps, outcome_of
from meshkit_chaos.verdict.validity.checks import (
    STEADY_STATE_ID,
    judge_fault_effects,
    judge_not_run,
    judge_prerequisites,
    judge_record_integrity,
    judge_secret_leaks,
    judge_steady_state,
)
from meshkit_chaos.verdict.validity.crashes import judge_deaths
from meshkit_chaos.verdict.validity.earlier_failures import keep_earlier_failures
from meshkit_chaos.verdict.validity.environment import TORN_DOWN_HINT, determine_environment_state, judge_environment
from meshkit_chaos.verdict.validity.failed_starts import judge_failed_starts
from meshkit_chaos.verdict.validity.fault_free import FAULT_FREE_ID, is_fault_free, judge_control_run, judge_fault_free_run
from meshkit_chaos.verdict.validity.machine_blame import withdraw_implausible_blame
from meshkit_chaos.verdict.validity.machine_load import MACHINE_RESOURCES_ID, judge_machine_resources, was_busy

FindingSource = Callable[[], Iterable[Finding]]


def judge(record: Record, *, scenario: Scenario | None = None) -> Verdict:
    """Compute the verdict of one run from its record.

    With ``scenario``, use its thresholds. If they differ from the recorded ones, the verdict is marked as hypothetical
    (``what_if``).
    """
    started = record.started
    if started is None:
        return _unreadable_verdict(record, scenario)
    recorded = started.plan.scenario
    chosen = scenario or recorded
    versions = record.last(ev.VersionsIdentified)
    measured = without_later_recovery(record)
    evaluate = partial(_collect_findings, scenario=chosen)
    machine = _run_guarded(MACHINE_RESOURCES_ID, "assumption", partial(judge_machine_resources, measured))
    findings = (*keep_earlier_failures(measured, tuple(evaluate(measured)), evaluate), *machine)
    findings = withdraw_implausible_blame(measured, findings)
    findings = findings if measured is record else _update_after_recovery(findings, record)
    return Verdict(
        run=started.run,
        scenario=chosen.id,
        title=chosen.title,
        verdict=worst_verdict(finding.verdict for finding in findings if not finding.informational),
        outcome=outcome_of(measured),
        environment=determine_environment_state(record)[0],
        findings=findings,
        what_if=differs_for_evaluation(chosen, recorded),
        repeat=started.repeat,
        severity=chosen.severity,
        owner=chosen.owner,
        modules=chosen.modules,
        tags=chosen.tags,
        subject=started.subject,
        environment_class=started.environment_class,
        binaries=_binary_digests(record),
        seed=started.plan.seed,
        tool=started.tool,
        upgraded_from={one.name: one.binary_digest for one in versions[1].old} if versions else UNSET,
        journal_digest=record.digest,
        variables=started.plan.environment.vars,
        given=started.plan.environment.given,
        control=started.control,
        moment=started.plan.moment.ns if started.plan.injection_window.ns or started.plan.moment.ns else None,
        spread=started.plan.injection_window.ns or None,
        aimed=started.plan.aimed,
        busy=was_busy(measured) or UNSET,
    )


def _update_after_recovery(findings: tuple[Finding, ...], record: Record) -> tuple[Finding, ...]:
    """Update a finished run's findings with what a later ``recover`` can change: the advice, and the state of the files."""
    if (hint := judge_environment(record).hint) in ("", TORN_DOWN_HINT):  # nothing is left to recover
        findings = tuple(
            structs.replace(finding, hint=hint) if finding.about == finding.id == "environment" else finding
            for finding in findings
        )
    files = (judge_record_integrity(record), *judge_secret_leaks(record))
    replaced = {(file.about, file.id) for file in files}
    return (*files, *(finding for finding in findings if (finding.about, finding.id) not in replaced))


def not_run_verdict(
    scenario: Scenario, *, run: str, reason: str, subject: Mapping[str, str], environment_class: str = ""
) -> Verdict:
    """Return the verdict of a scenario that could not start, such as for an unsupported action or a busy environment."""
    finding = Finding(about="assumption", id="can-run", verdict="not-run", sentence=f"{scenario.id} was not run: {reason}")
    return Verdict(
        run=run,
        scenario=scenario.id,
        title=scenario.title,
        verdict="not-run",
        outcome="not-run",
        environment="untouched",
        findings=(finding,),
        severity=scenario.severity,
        owner=scenario.owner,
        modules=scenario.modules,
        tags=scenario.tags,
        subject=dict(subject),
        environment_class=environment_class,
    )


def differs_for_evaluation(scenario: Scenario, recorded: Scenario) -> bool:
    """Return whether a scenario differs from the recorded one in any part that affects the verdict."""
    scenario, recorded = comparable(scenario, recorded)
    return any(
        getattr(scenario, part) != getattr(recorded, part)
        for part in ("id", "objectives", "indicators", "steady_state", "rollback", "workloads")
    )


def _unreadable_verdict(record: Record, scenario: Scenario | None) -> Verdict:
    return Verdict(
        run="",
        scenario=scenario.id if scenario else "",
        title=scenario.title if scenario else "",
        verdict="invalid",
        outcome="crashed",
        environment="unknown",
        findings=(judge_record_integrity(record),),
        journal_digest=record.digest,
    )


def _collect_findings(record: Record, scenario: Scenario) -> Iterator[Finding]:
    """Yield a run's findings in order: assumptions, outcome, environment, rollback and objectives."""
    yield from _run_guarded("record-whole", "assumption", lambda: [judge_record_integrity(record)])
    yield from _run_guarded("secrets-kept", "assumption", partial(judge_secret_leaks, record))
    never_began = judge_not_run(record)
    if never_began is not None:
        yield never_began
    else:
        yield from _run_guarded("prerequisites-held", "assumption", partial(judge_prerequisites, record))
        if is_fault_free(record):
            yield from _run_guarded(FAULT_FREE_ID, "assumption", partial(judge_fault_free_run, record))
        else:
            effects = judge_control_run if _is_control_run(record) else judge_fault_effects
            for finding in (
                *_run_guarded(STEADY_STATE_ID, "assumption", partial(judge_steady_state, record, scenario)),
                *_run_guarded("load-worked", "assumption", partial(judge_baseline_loads, record, scenario)),
                *_run_guarded("fault-bit", "assumption", partial(effects, record)),
            ):
                yield finding if finding.verdict == "pass" else structs.replace(finding, lacks_evidence=True)
    yield from _judge_execution(record)
    if never_began is None:
        yield from _run_guarded("rollback-verified", "environment", partial(judge_rollback, record, scenario))
        yield from _run_guarded("workloads-verified", "environment", partial(judge_restored_workloads, record, scenario))
        yield from _judge_objectives(record, scenario)
        yield from _judge_changed_probes(record, scenario)


def _judge_changed_probes(record: Record, scenario: Scenario) -> Iterator[Finding]:
    """Yield an inconclusive finding for each probe or workload that a what-if changes, because only its answers are stored."""
    scenario, recorded = comparable(scenario, record.started.plan.scenario if record.started else scenario)
    checks = {indicator.name: indicator.probe.check for indicator in recorded.indicators if indicator.probe}
    workloads = {workload.name: workload for workload in recorded.workloads}
    changed = [
        indicator.name
        for indicator in scenario.indicators
        if indicator.probe and checks.get(indicator.name, indicator.probe.check) != indicator.probe.check
    ]
    changed += (workload.name for workload in scenario.workloads if workloads.get(workload.name, workload) != workload)
    for name in dict.fromkeys(changed):
        yield Finding(
            about="assumption",
            id=f"same-requests-{name}",
            verdict="inconclusive",
            sentence=f"the file changes what {name} measures, but its results here come from the recorded run",
            hint="run the scenario again; only thresholds and limits can be changed afterwards",
        )


def _is_control_run(record: Record) -> bool:
    """Return whether the record is of a control run, which is a copy of a run without its faults."""
    return record.started is not None and record.started.control


def _judge_execution(record: Record) -> Iterator[Finding]:
    """Yield the findings on the run's outcome, missing steps, member deaths, tool problems and environment state."""
    yield from _run_guarded("completed", "outcome", lambda: [judge_outcome(record)])
    yield from _run_guarded("steps-done", "outcome", partial(judge_steps, record))
    yield from _run_guarded("start-failed", "outcome", partial(judge_failed_starts, record))
    yield from _run_guarded("member-died", "outcome", partial(judge_deaths, record))
    yield from _run_guarded("problem", "outcome", partial(judge_problems, record))
    yield from _run_guarded("environment", "environment", lambda: [judge_environment(record)])


def _judge_objectives(record: Record, scenario: Scenario) -> Iterator[Finding]:
    """Yield a finding for each objective, and an inconclusive one if all objectives are informational."""
    for objective in scenario.objectives:
        yield from _run_guarded(objective.id, "objective", partial(_judge_objective_by_id, record, scenario, objective.id))
    if all(objective.informational for objective in scenario.objectives):
        sentence = "nothing was evaluated, because all objectives of the scenario are informational"
        yield Finding(about="objective", id="nothing-judged", verdict="inconclusive", sentence=sentence)


def _judge_objective_by_id(record: Record, scenario: Scenario, name: str) -> list[Finding]:
    """Evaluate the named objective, and withdraw a pass that rests on a TCP connect probe or on an unevaluated outage."""
    findings = []
    for objective in (one for one in scenario.objectives if one.id == name):
        judge = partial(judge_objective, objective=objective, scenario=scenario)
        result = discount_connect_only_probes(record, scenario, objective, result=judge(record), judge=judge)
        result = account_for_unevaluated_outages(record, scenario, objective, result)
        findings.append(_add_scenario_description(result, scenario))
    return findings


def _add_scenario_description(finding: Finding, scenario: Scenario) -> Finding:
    """Append the scenario's description to the hint of a failed finding, because it may explain where to investigate."""
    if finding.verdict != "fail" or not scenario.description:
        return finding
    return structs.replace(finding, hint=". ".join(filter(None, (finding.hint, " ".join(scenario.description.split())))))


def _run_guarded(name: str, about: FindingAbout, check: FindingSource) -> list[Finding]:
    """Return the findings of a check or, if it raises, an inconclusive finding, so that a bug cannot lose the verdict."""
    try:
        return list(check())
    except Exception as error:  # noqa: BLE001  # whatever failed, the other findings must still be reported
        sentence = f"the evaluation of {name} crashed: {type(error).__name__}: {error}"
        hint = "this is a bug in meshkit-chaos; you can evaluate the stored run again after it is fixed"
        return [Finding(about=about, id=name, verdict="inconclusive", sentence=sentence, hint=hint)]


def _binary_digests(record: Record) -> dict[str, str]:
    """Return the digest of each member's binary in the build under test, or as seen before the first fault."""
    if (members := members_under_test(record)) is not None:
        return {member.name: member.binary_digest for member in members}
    fingerprint = record.first(ev.FingerprintTaken)
    states = fingerprint[1].members if fingerprint is not None else {}
    return {name: state.binary_digest for name, state in states.items() if name != UNLISTED}
