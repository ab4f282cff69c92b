"""Computes the verdict of one run from its record. The same record always gives the same bytes.

Assumptions are evaluated first, then the run's outcome and the state of its environment, then the objectives. Another
``Scenario`` can be given to try other thresholds. No error is raised: a check that crashes becomes an inconclusive finding with
the error, and an unreadable record is invalid.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial

from msgspec import structs

from meshkit_chaos.journal import events as ev
from meshkit_chaos.journal.record import Record
from meshkit_chaos.judge.alone import LEFT_ALONE, left_alone, left_out, watched_alone
from meshkit_chaos.judge.assumptions import faults_bit, not_run, prerequisites_checked, record_whole, secrets_kept, steady_state
from meshkit_chaos.judge.conduct import judge_deaths, judge_outcome, judge_problems, judge_steps, outcome_of
from meshkit_chaos.judge.connect_only import unless_connect_only
from meshkit_chaos.judge.excusing import HAD_ENOUGH, machine_had_enough, unless_held_up
from meshkit_chaos.judge.idle_waits import with_idle_outage
from meshkit_chaos.judge.objectives import judge_objective, judge_rollback
from meshkit_chaos.judge.surroundings import environment_of, judge_environment
from meshkit_chaos.judge.verdict import Finding, FindingAbout, Verdict, worst
from meshkit_chaos.scenario.model import Scenario

Part = Callable[[], Iterable[Finding]]


def judge(record: Record, *, scenario: Scenario | None = None) -> Verdict:
    """Compute the verdict of one run from its record.

    With ``scenario``, use its thresholds. If they differ from the recorded ones, the verdict is a what-if.
    """
    started = record.started
    if started is None:
        return _unreadable(record, scenario)
    recorded = started.plan.scenario
    chosen = scenario or recorded
    findings = _with_its_machine(record, _findings(record, chosen))
    return Verdict(
        run=started.run,
        scenario=chosen.id,
        title=chosen.title,
        verdict=worst(finding.verdict for finding in findings if not finding.informational),
        outcome=outcome_of(record),
        environment=environment_of(record)[0],
        findings=findings,
        what_if=differs(chosen, recorded),
        repeat=started.repeat,
        severity=chosen.severity,
        owner=chosen.owner,
        modules=chosen.modules,
        tags=chosen.tags,
        subject=started.subject,
        environment_class=started.environment_class,
        binaries=_binaries(record),
        seed=started.plan.seed,
        tool=started.tool,
        journal_digest=record.digest,
        variables=started.plan.environment.vars,
        given=started.plan.environment.given,
        control=started.control,
        moment=started.plan.moment.ns if started.plan.window.ns or started.plan.moment.ns else None,
        spread=started.plan.window.ns or None,
        aimed=started.plan.aimed,
    )


def refused(scenario: Scenario, *, run: str, reason: str, subject: Mapping[str, str], environment_class: str = "") -> Verdict:
    """Return the verdict of a scenario that could not start, such as for a missing lever or a busy environment."""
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


def differs(scenario: Scenario, recorded: Scenario) -> bool:
    """Return whether a scenario differs from the recorded one in any part that affects the verdict."""
    return any(
        getattr(scenario, part) != getattr(recorded, part)
        for part in ("id", "objectives", "indicators", "steady_state", "rollback")
    )


def _unreadable(record: Record, scenario: Scenario | None) -> Verdict:
    """Return the ``invalid`` verdict for a record that lacks its ``run.started`` entry."""
    return Verdict(
        run="",
        scenario=scenario.id if scenario else "",
        title=scenario.title if scenario else "",
        verdict="invalid",
        outcome="crashed",
        environment="unknown",
        findings=(record_whole(record),),
        journal_digest=record.digest,
    )


def _findings(record: Record, scenario: Scenario) -> Iterator[Finding]:
    """Yield a run's findings in order: assumptions, outcome, environment, rollback and objectives."""
    yield from _guarded("record-whole", "assumption", lambda: [record_whole(record)])
    yield from _guarded("secrets-kept", "assumption", partial(secrets_kept, record))
    never_began = not_run(record)
    if never_began is not None:
        yield never_began
    else:
        yield from _guarded("prerequisites-held", "assumption", partial(prerequisites_checked, record))
        if left_alone(record):
            yield from _guarded(LEFT_ALONE, "assumption", partial(watched_alone, record))
        else:
            yield from _guarded("steady-state-held", "assumption", partial(steady_state, record, scenario))
            yield from _guarded("fault-bit", "assumption", partial(left_out if _is_control(record) else faults_bit, record))
    yield from _conduct(record)
    if never_began is None:
        yield from _guarded("rollback-verified", "environment", partial(judge_rollback, record, scenario))
        yield from _objectives(record, scenario)


def _is_control(record: Record) -> bool:
    return record.started is not None and record.started.control


def _with_its_machine(record: Record, found: Iterable[Finding]) -> tuple[Finding, ...]:
    """Return the findings plus one on whether the machine had enough resources, which names those that it may affect."""
    findings = tuple(found)
    return (*findings, *_guarded(HAD_ENOUGH, "assumption", partial(machine_had_enough, record, findings)))


def _conduct(record: Record) -> Iterator[Finding]:
    """Yield the findings on the run's outcome, missing steps, member deaths, tool problems and environment state."""
    yield from _guarded("completed", "outcome", lambda: [judge_outcome(record)])
    yield from _guarded("steps-done", "outcome", partial(judge_steps, record))
    yield from _guarded("member-died", "outcome", partial(judge_deaths, record))
    yield from _guarded("problem", "outcome", partial(judge_problems, record))
    yield from _guarded("environment", "environment", lambda: [judge_environment(record)])


def _objectives(record: Record, scenario: Scenario) -> Iterator[Finding]:
    """Yield a finding for each objective, and an inconclusive one if all objectives are informational."""
    for objective in scenario.objectives:
        yield from _guarded(objective.id, "objective", partial(_judged, record, scenario, objective.id))
    if all(objective.informational for objective in scenario.objectives):
        sentence = "nothing was evaluated, because all objectives of the scenario are informational"
        yield Finding(about="objective", id="nothing-judged", verdict="inconclusive", sentence=sentence)


def _judged(record: Record, scenario: Scenario, name: str) -> list[Finding]:
    """Evaluate the named objective, allowing for connect-only probes, idle waits and resource shortages."""
    findings = []
    for objective in (one for one in scenario.objectives if one.id == name):
        judge = partial(judge_objective, objective=objective, scenario=scenario)
        found = unless_connect_only(record, scenario, objective, found=judge(record), judge=judge)
        found = with_idle_outage(record, scenario, objective, found)
        findings.append(_explained(unless_held_up(record, scenario, found, judge), scenario))
    return findings


def _explained(finding: Finding, scenario: Scenario) -> Finding:
    """Append the scenario's description to the hint of a failed finding, because it may explain where to investigate."""
    if finding.verdict != "fail" or not scenario.description:
        return finding
    return structs.replace(finding, hint=". ".join(filter(None, (finding.hint, " ".join(scenario.description.split())))))


def _guarded(name: str, about: FindingAbout, part: Part) -> list[Finding]:
    """Return the findings of a check or, if it raises, an inconclusive finding, so that a bug cannot lose the verdict."""
    try:
        return list(part())
    except Exception as error:  # noqa: BLE001  # whatever failed, the other findings must still be reported
        sentence = f"the evaluation of {name} crashed: {type(error).__name__}: {error}"
        hint = "this is a bug in meshkit-chaos; you can evaluate the stored run again after it is fixed"
        return [Finding(about=about, id=name, verdict="inconclusive", sentence=sentence, hint=hint)]


def _binaries(record: Record) -> dict[str, str]:
    """Return the digest of each member's binary, as deployed or as seen before the first fault."""
    deployed = record.last(ev.DeployDone)
    if deployed is not None:
        return {member.name: member.binary_digest for member in deployed[1].members}
    taken = record.first(ev.FingerprintTaken)
    return {name: state.binary_digest for name, state in taken[1].members.items()} if taken is not None else {}
