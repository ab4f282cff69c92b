"""One-line descriptions of journal events, for the console, the live view and the report's event list.

Each event gets a label, a text and an importance. Events of unknown kinds are described too, and never dropped.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final, Literal

from msgspec import Struct, structs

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
from meshkit_chaos.journal import events as ev
from meshkit_chaos.judge.phrases import counted, say_moment
from meshkit_chaos.plan.model import InjectNode, Plan
from meshkit_chaos.report.escape import one_line
from meshkit_chaos.report.wording import seconds
from meshkit_chaos.scenario.model import FaultStep

Weight = Literal["main", "detail", "noise", "alarm"]


class NarrativeLine(Struct, frozen=True):
    """A journal event as a short label (``word``) and a sentence, with its importance (``weight``).

    ``main`` events get a progress line, ``detail`` events appear only in the full list, ``noise`` is only counted, and
    ``alarm`` marks a problem.
    """

    word: str
    text: str
    weight: Weight = "main"


_WHICH_LINKS: Final = ("port", "way", "links", "peers", "sides", "bridges", "bridge", "order")
_TOLD_BY_THE_STEP: Final = frozenset({"cut", "seed", "port", "port_of", "in_order"})
_PHASES: Final[dict[str, NarrativeLine]] = {
    "deploy": NarrativeLine("deploy", "starting the environment"),
    "prerequisites": NarrativeLine("check", "checking the prerequisites"),
    "baseline": NarrativeLine("baseline", "checking the steady state before any fault"),
    "inject": NarrativeLine("phase", "inject", "detail"),
    "hold": NarrativeLine("phase", "hold", "detail"),
    "revert": NarrativeLine("phase", "revert", "detail"),
    "settle": NarrativeLine("settle", "waiting for the indicators to recover and stay good"),
    "verify": NarrativeLine("verify", "checking that every member is back to its original state"),
    "teardown": NarrativeLine("teardown", "removing the environment"),
}


_WATCHED: Final[dict[str, NarrativeLine]] = {
    "baseline": NarrativeLine("baseline", "sampling before the observation starts", "detail"),
    "hold": NarrativeLine("watch", "observing the system without faults"),
    "settle": NarrativeLine("settle", "collecting the last samples", "detail"),
    "verify": NarrativeLine("verify", "no fault was injected, so there is nothing to verify", "detail"),
}
"""The descriptions of phases that differ in a run without faults."""


def roles(plan: Plan) -> dict[str, str]:
    """Describe the role and links that each injection targets, by plan node id.

    Injections that target members only by name are omitted.
    """
    return {node.id: aimed for node in plan.nodes if isinstance(node, InjectNode) and (aimed := _aimed(node.step))}


def _aimed(step: FaultStep) -> str:
    """Describe a fault step's target role and its non-default link parameters, or return "" if it has neither."""
    fault = CATALOGUE.get(step.fault)
    usual = {parameter.name: parameter.default for parameter in fault.parameters} if fault is not None else {}
    given = {
        name: step.parameters[name] for name in _WHICH_LINKS if step.parameters.get(name, usual.get(name)) != usual.get(name)
    }
    return ", ".join((*filter(None, (step.target.role,)), *(f"{name} {_plain(value)}" for name, value in given.items())))


def _plain(value: ParameterValue) -> str:
    """Format a fault parameter's value, without trailing zeros for a float."""
    return f"{value:g}" if isinstance(value, float) else str(value)


def calls_text(calls: tuple[LeverCall, ...]) -> str:
    """Format actions on members as a list, such as ``start etcd-2, start etcd-3``."""
    return ", ".join(f"{lever_name(call)} {call.member}" for call in calls)


def members_text(members: tuple[str, ...]) -> str:
    """Join member names with commas, or return "no member"."""
    return ", ".join(members) or "no member"


def fault_text(event: ev.FaultIntended, roles_by_node: Mapping[str, str]) -> str:
    """Describe an injection: the fault, the members, their role, and any network or process details."""
    role = roles_by_node.get(event.node)
    return (
        f"{event.fault} {members_text(event.members)}"
        + (f" ({role})" if role else "")
        + policy_text(event.calls)
        + _act_text(event.calls)
    )


def _act_text(calls: tuple[LeverCall, ...]) -> str:
    """Return a suffix that names the custom action or the single process that a fault uses, or ""."""
    match next((call.condition for call in calls if isinstance(call, Impose)), None):
        case NamedLever(name=name):
            return f" with {name}"
        case ProcessHit(program=program, arguments=arguments):
            said = " and ".join(text for text in (program, f"{arguments!r}" if arguments else "") if text)
            return f", only its process {said}"
        case _:
            return ""


def policy_text(calls: tuple[LeverCall, ...]) -> str:
    """Return a network fault's parameters, such as " with delay 100ms, jitter 20ms".

    The result is empty for a plain cut, and for other faults.
    """
    policy = next((call.policy for call in calls if isinstance(call, Shape)), None)
    usual = LinkPolicy()
    said = [
        f"{name.replace('_', ' ')} {value}"
        for name, value in (structs.asdict(policy).items() if policy is not None else ())
        if name not in _TOLD_BY_THE_STEP and value not in {getattr(usual, name), "port"}
    ]
    return f" with {', '.join(said)}" if said else ""


def _effect(event: ev.EffectObserved) -> NarrativeLine:
    """Describe whether a fault took effect on a member."""
    if event.bit:
        return NarrativeLine("effect", f"{event.member}: {event.detail or 'the fault took effect'}", "detail")
    return NarrativeLine("no effect", f"{event.member}: {event.detail}", "alarm")


def _prerequisite(event: ev.PrerequisiteChecked) -> NarrativeLine:
    """Describe whether a prerequisite is met."""
    tail = f": {event.detail}" if event.detail else ""
    return (
        NarrativeLine("check", f"{event.name} is met{tail}", "detail")
        if event.held
        else NarrativeLine("check", f"{event.name} is not met{tail}", "alarm")
    )


def _steady(event: ev.SteadyStateChecked) -> NarrativeLine:
    """Describe whether an indicator was good throughout the baseline."""
    tail = f": {event.detail}" if event.detail else ""
    if event.held:
        return NarrativeLine("steady", f"{event.indicator} was good for the whole baseline{tail}", "detail")
    return NarrativeLine("not steady", f"{event.indicator} was not steady before any fault{tail}", "alarm")


def _missing(event: ev.MetricMissing) -> str:
    """Explain that a queried metric does not exist, with similar names if there are any."""
    if event.matcher:
        return event.matcher
    if event.others:
        return f"no member exports {event.metric}: {event.others}"
    return f"there is no metric {event.metric}" + (f"; similar names: {', '.join(event.near)}" if event.near else "")


def _verified(event: ev.EnvironmentVerified) -> NarrativeLine:
    """Describe whether the environment is back to its original state, or how it differs."""
    if event.clean:
        return NarrativeLine("verify", "the environment is back to its original state")
    return NarrativeLine("dirty", "; ".join(event.differences) or "the environment differs from its original state", "alarm")


def _rolled_back(event: ev.RollbackFinished) -> NarrativeLine:
    """Describe a finished rollback, with any faults that were not reverted."""
    if event.left:
        return NarrativeLine("rollback", f"not reverted: {', '.join(event.left)}", "alarm")
    return NarrativeLine("rollback", "all faults are reverted")


def _torn_down(event: ev.TeardownDone) -> NarrativeLine:
    """Describe a finished teardown, with anything that was not removed."""
    if event.left:
        return NarrativeLine("teardown", f"not removed: {', '.join(event.left)}", "alarm")
    return NarrativeLine("teardown", "everything was removed", "detail")


def _started(event: ev.RunStarted) -> NarrativeLine:
    """Describe the start of a run: its scenario, seed, repeat number and injection offset."""
    again = f", repeat {event.repeat}" if event.repeat else ""
    plan = event.plan
    strikes = f", injecting {moment}" if (moment := say_moment(plan.moment.ns, plan.window.ns)) else ""
    strikes += ", a control run without its faults" if event.control else ""
    return NarrativeLine("start", f"{plan.scenario.title} [{plan.scenario.id}] (seed {plan.seed}{again}{strikes})")


def _deployed(event: ev.DeployDone) -> NarrativeLine:
    """Describe a finished deployment, with the members and dependencies that are up."""
    members = tuple(member.name for member in event.members if not member.dependency)
    needed = tuple(member.name for member in event.members if member.dependency)
    what = f", and their dependencies: {', '.join(needed)}" if needed else ""
    return NarrativeLine("deployed", f"{counted(len(members), 'member')} up: {members_text(members)}{what}")


def _condition(event: ev.ConditionDone) -> NarrativeLine:
    """Describe whether the condition that a step waited for was met in time."""
    return NarrativeLine("until", f"{event.node}: {'met' if event.met else 'not met in time'}. {event.detail}".strip())


_Teller = Callable[[Any], NarrativeLine]
_COURSE: Final[dict[type, _Teller]] = {
    ev.RunStarted: _started,
    ev.PhaseEntered: lambda e: _PHASES[e.phase],
    ev.DeployIntended: lambda e: NarrativeLine("deploy", f"member processes will carry the marker {e.marker}", "detail"),
    ev.DeployDone: _deployed,
    ev.DeployFailed: lambda e: NarrativeLine("deploy", f"failed: {e.reason}", "alarm"),
    ev.PrerequisiteChecked: _prerequisite,
    ev.SecretLeaked: lambda e: NarrativeLine("secret", f"the value of {e.secret} was found in {e.file}", "alarm"),
    ev.SteadyStateChecked: _steady,
    ev.IndicatorChanged: lambda e: NarrativeLine("seen", f"{e.indicator} is {e.state}: {e.detail}"),
    ev.TargetResolved: lambda e: NarrativeLine(
        "target", f"{members_text(e.members)} of {members_text(e.candidates)}" + (f": {e.reason}" if e.reason else ""), "detail"
    ),
    ev.FaultIntended: lambda e: NarrativeLine("inject", fault_text(e, {})),
    ev.FaultInjected: lambda e: NarrativeLine("injected", f"{e.node} was acknowledged", "detail"),
    ev.AdjustIntended: lambda e: NarrativeLine("ramp", f"{e.injection}{policy_text(e.calls) or ': ' + calls_text(e.calls)}"),
    ev.AdjustDone: lambda e: NarrativeLine("ramp", f"{e.node} was acknowledged", "detail"),
    ev.FaultFailed: lambda e: NarrativeLine("inject", f"{e.node} failed: {e.reason}", "alarm"),
    ev.EffectObserved: _effect,
    ev.RevertIntended: lambda e: NarrativeLine("revert", calls_text(e.calls) or members_text(e.members)),
    ev.RevertDone: lambda e: NarrativeLine("reverted", f"{e.node} was acknowledged", "detail"),
    ev.RevertFailed: lambda e: NarrativeLine("revert", f"{e.node} failed: {e.reason}", "alarm"),
    ev.HoldDone: lambda e: NarrativeLine("hold", f"{e.node} has ended", "detail"),
    ev.ConditionDone: _condition,
}
_SAFETY: Final[dict[type, _Teller]] = {
    ev.WriterChanged: lambda e: NarrativeLine(
        "writer",
        f"{'`recover`' if e.writer == 'recover' else f'the {e.writer}'} took over: {e.reason}"
        + (f" (removed an incomplete line of {e.cut} bytes)" if e.cut else ""),
        "alarm",
    ),
    ev.WatchdogStarted: lambda e: NarrativeLine("watchdog", f"started as process {e.pid}", "detail"),
    ev.WatchdogDied: lambda e: NarrativeLine("watchdog", f"process {e.pid} died", "alarm"),
    ev.RunnerStalled: lambda _: NarrativeLine("stalled", "the runner was stalled, so samples are missing", "alarm"),
    ev.FingerprintTaken: lambda e: NarrativeLine(
        "fingerprint", f"{e.when} the fault: {sum(s.up for s in e.members.values())} of {len(e.members)} members up", "detail"
    ),
    ev.GuardTripped: lambda e: NarrativeLine("guard rail", f"{e.indicator}: {e.detail}", "alarm"),
    ev.SignalReceived: lambda e: NarrativeLine("signal", e.signal, "alarm"),
    ev.AbortDecided: lambda e: NarrativeLine("abort", e.reason, "alarm"),
    ev.MemberDied: lambda e: NarrativeLine("died", f"{e.member}, without an active fault: {e.detail}", "alarm"),
    ev.RollbackStarted: lambda e: NarrativeLine("rollback", e.reason),
    ev.RollbackFinished: _rolled_back,
    ev.EnvironmentVerified: _verified,
    ev.TeardownIntended: lambda e: NarrativeLine("teardown", f"removing everything with the marker {e.marker}", "detail"),
    ev.TeardownDone: _torn_down,
    ev.SamplesFlushed: lambda e: NarrativeLine(
        "samples", f"{counted(e.samples, 'sample')} from {counted(e.rounds, 'scrape')}, {e.bytes} bytes", "noise"
    ),
    ev.SourceDescribed: lambda e: NarrativeLine(
        "source",
        f"{e.flavour} {e.version} at {e.server}, every {seconds(e.every)}; clock offset: {seconds(e.offset)}",
        "detail",
    ),
    ev.MetricMissing: lambda e: NarrativeLine("source", _missing(e), "alarm"),
    ev.LogCollected: lambda e: NarrativeLine(
        "log", f"{e.member}: {e.path}, {e.bytes} bytes" + (", cut" if e.truncated else ""), "detail"
    ),
    ev.ProblemNoted: lambda e: NarrativeLine("problem", f"{e.where}: {e.message}", "alarm"),
    ev.RunFinished: lambda e: NarrativeLine("end", e.outcome),
}
_TELLERS: Final[dict[type, _Teller]] = {**_COURSE, **_SAFETY}


def tell(
    event: ev.AnyEvent | ev.Unknown, *, roles_by_node: Mapping[str, str] | None = None, quiet: bool = False
) -> NarrativeLine:
    """Describe a journal event in one printable line. ``quiet`` means that the run's plan has no faults."""
    if isinstance(event, ev.Unknown):
        told = NarrativeLine(event.kind, "an unknown event from a newer version", "detail")
    elif isinstance(event, ev.FaultIntended):
        told = NarrativeLine("inject", fault_text(event, roles_by_node or {}))
    elif quiet and isinstance(event, ev.PhaseEntered) and event.phase in _WATCHED:
        told = _WATCHED[event.phase]
    else:
        teller = _TELLERS.get(type(event))
        told = teller(event) if teller else NarrativeLine(type(event).__name__, "happened", "detail")
    return NarrativeLine(one_line(told.word), one_line(told.text), told.weight)


def clock(t: int, zero: int) -> str:
    """Format a time relative to ``zero`` (both in ns) with three decimals, for aligned columns: ``+1.620 s``."""
    return f"{(t - zero) / 1e9:+.3f} s".replace("-", "−")


def since(t: int, zero: int) -> str:
    """Format a time relative to ``zero`` (both in ns) as a signed duration: ``+1.62 s``, ``−5 s``."""
    return ("+" if t > zero else "") + seconds(t - zero)
