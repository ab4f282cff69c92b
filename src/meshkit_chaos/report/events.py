"""One-line descriptions of journal events, for the console, the live view and the report's event list.

Each event gets a label, a text and an importance. Events of unknown kinds are described too, and never dropped.
"""

from collections.abc import Callable, Mapping
from typing import Any, Final, Literal

from msgspec import Struct, structs

from meshkit_chaos.base.escaping import one_line
from meshkit_chaos.base.formatting import format_count, format_duration, format_injection_offset
from meshkit_chaos.faults import (
    CATALOGUE,
    Impose,
    LeverCall,
    LinkPolicy,
    NamedLever,
    ParameterValue,
    ProcessHit,
    Shape,
    lever_name,
)
from meshkit_chaos.faults.actions import SelectVersion
from meshkit_chaos.plan.nodes import InjectNode, Plan
from meshkit_chaos.report.labels import format_span
from meshkit_chaos.scenario.model import FaultStep
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.tested_build import describe_versions

Importance = Literal["main", "detail", "noise", "alarm"]


class EventDescription(Struct, frozen=True):
    """A journal event as a short label (``word``) and a sentence, with its importance (``weight``).

    ``main`` events get a progress line, ``detail`` events appear only in the full list, ``noise`` is only counted, and
    ``alarm`` marks a problem.
    """

    word: str
    text: str
    weight: Importance = "main"


_LINK_PARAMETERS: Final = ("port", "way", "links", "peers", "sides", "bridges", "bridge", "order")
_HIDDEN_POLICY_FIELDS: Final = frozenset({"cut", "seed", "port", "port_of", "in_order"})
_PHASE_DESCRIPTIONS: Final[dict[str, EventDescription]] = {
    "deploy": EventDescription("deploy", "starting the environment"),
    "prerequisites": EventDescription("check", "checking the prerequisites"),
    "baseline": EventDescription("baseline", "checking the steady state before any fault"),
    "inject": EventDescription("phase", "inject", "detail"),
    "hold": EventDescription("phase", "hold", "detail"),
    "revert": EventDescription("phase", "revert", "detail"),
    "settle": EventDescription("settle", "waiting for the indicators to recover and stay good"),
    "verify": EventDescription("verify", "checking that every member is back to its original state"),
    "teardown": EventDescription("teardown", "removing the environment"),
}


_FAULT_FREE_PHASES: Final[dict[str, EventDescription]] = {
    "baseline": EventDescription("baseline", "sampling before the observation starts", "detail"),
    "hold": EventDescription("watch", "observing the system without faults"),
    "settle": EventDescription("settle", "collecting the last samples", "detail"),
    "verify": EventDescription("verify", "no fault was injected, so there is nothing to verify", "detail"),
}
"""The descriptions of phases that differ in a run without faults."""


def describe_targets(plan: Plan) -> dict[str, str]:
    """Describe the target of each fault injection in a run's plan, by the id of its step (plan node).

    The description names the targeted role and network links. Injections that target members only by name are omitted.
    """
    return {node.id: target for node in plan.nodes if isinstance(node, InjectNode) and (target := _describe_target(node.step))}


def _describe_target(step: FaultStep) -> str:
    """Describe a fault step's target role and placement and its non-default link parameters, or return ""."""
    fault = CATALOGUE.get(step.fault)
    defaults = {parameter.name: parameter.default for parameter in fault.parameters} if fault is not None else {}
    given = {
        name: step.parameters[name]
        for name in _LINK_PARAMETERS
        if step.parameters.get(name, defaults.get(name)) != defaults.get(name)
    }
    given = {**step.target.placement, **given}
    return ", ".join((*filter(None, (step.target.role,)), *(f"{name} {_format_value(value)}" for name, value in given.items())))


def _format_value(value: ParameterValue) -> str:
    """Format a fault parameter's value, without trailing zeros for a float."""
    return f"{value:g}" if isinstance(value, float) else str(value)


def format_calls(calls: tuple[LeverCall, ...]) -> str:
    """Format actions on members as a list, such as ``start etcd-2, start etcd-3``."""
    return ", ".join(f"{lever_name(call)} {call.member}" for call in calls)


def format_members(members: tuple[str, ...]) -> str:
    """Join member names with commas, or return "no member"."""
    return ", ".join(members) or "no member"


def describe_fault(event: ev.FaultIntended, roles_by_node: Mapping[str, str]) -> str:
    """Describe an injection: the fault, the members, their role, and any network or process details."""
    role = roles_by_node.get(event.node)
    return (
        f"{event.fault} {format_members(event.members)}"
        + (f" ({role})" if role else "")
        + describe_link_policy(event.calls)
        + _describe_condition(event.calls)
        + next((f" to the {call.version} version" for call in event.calls if isinstance(call, SelectVersion)), "")
    )


def _describe_condition(calls: tuple[LeverCall, ...]) -> str:
    """Return a suffix for a fault's description that names its custom action or the single process that it affects.

    ``calls`` are the actions that inject the fault. The result is empty if neither applies.
    """
    match next((call.condition for call in calls if isinstance(call, Impose)), None):
        case NamedLever(name=name):
            return f" with {name}"
        case ProcessHit(program=program, arguments=arguments):
            process = " and ".join(text for text in (program, f"{arguments!r}" if arguments else "") if text)
            return f", only its process {process}"
        case _:
            return ""


def describe_link_policy(calls: tuple[LeverCall, ...]) -> str:
    """Return a network fault's parameters as a suffix, such as " with delay 100ms, jitter 20ms".

    ``calls`` are the actions that inject the fault. The result is empty if the fault only cuts links, and for other faults.
    """
    policy = next((call.policy for call in calls if isinstance(call, Shape)), None)
    default = LinkPolicy()
    parts = [
        f"{name.replace('_', ' ')} {value}"
        for name, value in (structs.asdict(policy).items() if policy is not None else ())
        if name not in _HIDDEN_POLICY_FIELDS and value not in {getattr(default, name), "port"}
    ]
    return f" with {', '.join(parts)}" if parts else ""


def _describe_effect(event: ev.EffectObserved) -> EventDescription:
    if event.bit:
        return EventDescription("effect", f"{event.member}: {event.detail or 'the fault took effect'}", "detail")
    return EventDescription("no effect", f"{event.member}: {event.detail}", "alarm")


def _describe_prerequisite(event: ev.PrerequisiteChecked) -> EventDescription:
    tail = f": {event.detail}" if event.detail else ""
    return (
        EventDescription("check", f"{event.name} is met{tail}", "detail")
        if event.held
        else EventDescription("check", f"{event.name} is not met{tail}", "alarm")
    )


def _describe_steady_state(event: ev.SteadyStateChecked) -> EventDescription:
    """Describe whether an indicator was good throughout the baseline."""
    tail = f": {event.detail}" if event.detail else ""
    if event.held:
        return EventDescription("steady", f"{event.indicator} was good for the whole baseline{tail}", "detail")
    return EventDescription("not steady", f"{event.indicator} was not steady before any fault{tail}", "alarm")


def _describe_missing_metric(event: ev.MetricMissing) -> str:
    """Explain that a queried metric does not exist, with similar names if there are any."""
    if event.matcher:
        return event.matcher
    if event.others:
        return f"no member exports {event.metric}: {event.others}"
    return f"there is no metric {event.metric}" + (f"; similar names: {', '.join(event.near)}" if event.near else "")


def _describe_verification(event: ev.EnvironmentVerified) -> EventDescription:
    """Describe whether the environment is back to its original state, or how it differs."""
    if event.clean:
        return EventDescription("verify", "the environment is back to its original state")
    return EventDescription("dirty", "; ".join(event.differences) or "the environment differs from its original state", "alarm")


def _describe_rollback(event: ev.RollbackFinished) -> EventDescription:
    """Describe a finished rollback, with any faults that were not reverted."""
    if event.left:
        return EventDescription("rollback", f"the revert did not complete: {', '.join(event.left)}", "alarm")
    return EventDescription("rollback", "all faults are reverted")


def _describe_teardown(event: ev.TeardownDone) -> EventDescription:
    """Describe a finished teardown, with anything that was not removed."""
    if event.left:
        return EventDescription("teardown", f"not removed: {', '.join(event.left)}", "alarm")
    return EventDescription("teardown", "everything was removed", "detail")


def _describe_start(event: ev.RunStarted) -> EventDescription:
    """Describe the start of a run: its scenario, seed, repeat number and the delay before its first fault."""
    repeat = f", repeat {event.repeat}" if event.repeat else ""
    plan = event.plan
    injection = f", injecting {moment}" if (moment := format_injection_offset(plan.moment.ns, plan.injection_window.ns)) else ""
    injection += ", a control run without its faults" if event.control else ""
    return EventDescription("start", f"{plan.scenario.title} [{plan.scenario.id}] (seed {plan.seed}{repeat}{injection})")


def _describe_failed_start(event: ev.StartFailed) -> str:
    if event.unready_since:
        return "is no longer ready"
    return "did not stay up after its start" if event.reason.startswith(ev.EXITED_AFTER_START) else "could not start again"


def _describe_deployment(event: ev.DeployDone) -> EventDescription:
    members = tuple(member.name for member in event.members if not member.dependency)
    dependencies = tuple(member.name for member in event.members if member.dependency)
    suffix = f", and their dependencies: {', '.join(dependencies)}" if dependencies else ""
    return EventDescription("deployed", f"{format_count(len(members), 'member')} up: {format_members(members)}{suffix}")


def _describe_wait(event: ev.ConditionDone) -> EventDescription:
    return EventDescription("until", f"{event.node}: {'met' if event.met else 'not met in time'}. {event.detail}".strip())


_Describer = Callable[[Any], EventDescription]
_STEP_DESCRIBERS: Final[dict[type, _Describer]] = {
    ev.RunStarted: _describe_start,
    ev.PhaseEntered: lambda e: _PHASE_DESCRIPTIONS[e.phase],
    ev.DeployIntended: lambda e: EventDescription("deploy", f"member processes will carry the marker {e.marker}", "detail"),
    ev.DeployDone: _describe_deployment,
    ev.VersionsIdentified: lambda e: EventDescription("versions", describe_versions(e)),
    ev.DeployFailed: lambda e: EventDescription("deploy", f"failed: {e.reason}", "alarm"),
    ev.PrerequisiteChecked: _describe_prerequisite,
    ev.SecretLeaked: lambda e: EventDescription("secret", f"the value of {e.secret} was found in {e.file}", "alarm"),
    ev.SteadyStateChecked: _describe_steady_state,
    ev.IndicatorChanged: lambda e: EventDescription("seen", f"{e.indicator} is {e.state}: {e.detail}"),
    ev.TargetResolved: lambda e: EventDescription(
        "target",
        f"{format_members(e.members)} of {format_members(e.candidates)}" + (f": {e.reason}" if e.reason else ""),
        "detail",
    ),
    ev.FaultIntended: lambda e: EventDescription("inject", describe_fault(e, {})),
    ev.FaultInjected: lambda e: EventDescription("injected", f"{e.node} was acknowledged", "detail"),
    ev.AdjustIntended: lambda e: EventDescription(
        "ramp", f"{e.injection}{describe_link_policy(e.calls) or ': ' + format_calls(e.calls)}"
    ),
    ev.AdjustDone: lambda e: EventDescription("ramp", f"{e.node} was acknowledged", "detail"),
    ev.FaultFailed: lambda e: EventDescription("inject", f"{e.node} failed: {e.reason}", "alarm"),
    ev.EffectObserved: _describe_effect,
    ev.MembersStarted: lambda _: EventDescription("wait", "the started members are not ready yet"),
    ev.RevertIntended: lambda e: EventDescription("revert", format_calls(e.calls) or format_members(e.members)),
    ev.RevertDone: lambda e: EventDescription("reverted", f"{e.node} was acknowledged", "detail"),
    ev.StartFailed: lambda e: EventDescription("start", f"{e.member} {_describe_failed_start(e)}", "alarm"),
    ev.RevertFailed: lambda e: EventDescription("revert", f"{e.node} failed: {e.reason}", "alarm"),
    ev.HoldDone: lambda e: EventDescription("hold", f"{e.node} has ended", "detail"),
    ev.ConditionDone: _describe_wait,
}
_SAFETY_DESCRIBERS: Final[dict[type, _Describer]] = {
    ev.WriterChanged: lambda e: EventDescription(
        "writer",
        f"{'`recover`' if e.writer == 'recover' else f'the {e.writer}'} took over: {e.reason}"
        + (f" (removed an incomplete line of {e.cut} bytes)" if e.cut else ""),
        "alarm",
    ),
    ev.WatchdogStarted: lambda e: EventDescription("watchdog", f"started as process {e.pid}", "detail"),
    ev.WatchdogDied: lambda e: EventDescription("watchdog", f"process {e.pid} died", "alarm"),
    ev.RunnerStalled: lambda _: EventDescription("stalled", "the runner was stalled, so samples are missing", "alarm"),
    ev.GatewaySlow: lambda e: EventDescription("slow", f"{e.gateway} took {format_duration(e.took)} to respond", "detail"),
    ev.FingerprintTaken: lambda e: EventDescription(
        "fingerprint", f"{e.when} the fault: {sum(s.up for s in e.members.values())} of {len(e.members)} members up", "detail"
    ),
    ev.GuardTripped: lambda e: EventDescription("guard rail", f"{e.indicator}: {e.detail}", "alarm"),
    ev.SignalReceived: lambda e: EventDescription("signal", e.signal, "alarm"),
    ev.AbortDecided: lambda e: EventDescription("abort", e.reason, "alarm"),
    ev.MemberDied: lambda e: EventDescription(
        "died", f"{e.member}{'' if e.detail in ev.NOT_RECOVERED else ', without an active fault'}: {e.detail}", "alarm"
    ),
    ev.RollbackStarted: lambda e: EventDescription("rollback", e.reason),
    ev.RollbackFinished: _describe_rollback,
    ev.EnvironmentVerified: _describe_verification,
    ev.TeardownIntended: lambda e: EventDescription("teardown", f"removing everything with the marker {e.marker}", "detail"),
    ev.TeardownDone: _describe_teardown,
    ev.SamplesFlushed: lambda e: EventDescription(
        "samples", f"{format_count(e.samples, 'sample')} from {format_count(e.rounds, 'scrape')}, {e.bytes} bytes", "noise"
    ),
    ev.RequestsCounted: lambda e: EventDescription("proxy", f"{e.requests:,} counted for {e.service}", "noise"),
    ev.OperationsFlushed: lambda e: EventDescription(
        "operations", f"{format_count(e.events, 'event')} of {e.workload}", "noise"
    ),
    ev.RequestsFlushed: lambda e: EventDescription(
        "requests", f"{format_count(e.requests, 'request')} of {e.workload}", "noise"
    ),
    ev.WorkloadVerified: lambda e: EventDescription(
        "workload", f"checked whether {e.workload} works again, over {format_duration(e.end - e.start)}", "detail"
    ),
    ev.FinalReadStarted: lambda _: EventDescription("workload", "reading the final state", "main"),
    ev.WorkloadFinished: lambda e: EventDescription(
        "workload", f"{e.workload} has stopped, {'after' if e.final_read else 'without'} a final read", "detail"
    ),
    ev.SourceDescribed: lambda e: EventDescription(
        "source",
        f"{e.flavour} {e.version} at {e.server}, every {format_span(e.every)}; clock offset: {format_span(e.offset)}",
        "detail",
    ),
    ev.MetricMissing: lambda e: EventDescription("source", _describe_missing_metric(e), "alarm"),
    ev.LogCollected: lambda e: EventDescription(
        "log", f"{e.member}: {e.path}, {e.bytes} bytes" + (", cut" if e.truncated else ""), "detail"
    ),
    ev.ProblemNoted: lambda e: EventDescription("problem", f"{e.where}: {e.message}", "alarm"),
    ev.RunFinished: lambda e: EventDescription("end", e.outcome),
}
_DESCRIBERS: Final[dict[type, _Describer]] = {**_STEP_DESCRIBERS, **_SAFETY_DESCRIBERS}


def describe_event(
    event: ev.AnyEvent | ev.Unknown, *, roles_by_node: Mapping[str, str] | None = None, quiet: bool = False
) -> EventDescription:
    """Describe a journal event in one printable line. ``quiet`` means that the run's plan has no faults."""
    if isinstance(event, ev.Unknown):
        line = EventDescription(event.kind, "an unknown event from a newer version", "detail")
    elif isinstance(event, ev.FaultIntended):
        line = EventDescription("inject", describe_fault(event, roles_by_node or {}))
    elif quiet and isinstance(event, ev.PhaseEntered) and event.phase in _FAULT_FREE_PHASES:
        line = _FAULT_FREE_PHASES[event.phase]
    else:
        describer = _DESCRIBERS.get(type(event))
        line = describer(event) if describer else EventDescription(type(event).__name__, "happened", "detail")
    return EventDescription(one_line(line.word), one_line(line.text), line.weight)


def format_offset_fixed(time: int, zero: int) -> str:
    """Format a time relative to ``zero`` (both in ns) with three decimals, for aligned columns: ``+1.620 s``."""
    return f"{(time - zero) / 1e9:+.3f} s".replace("-", "−")


def format_offset(time: int, zero: int) -> str:
    """Format a time relative to ``zero`` (both in ns) as a signed duration: ``+1.62 s``, ``−5 s``."""
    return ("+" if time > zero else "") + format_span(time - zero)
