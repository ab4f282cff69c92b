"""Conformance rules for environments: they report the real state, run actions idempotently, and leave nothing behind.

Each rule's function name is published as the name of its check.
"""

from collections.abc import Collection, Iterator
from functools import partial
from typing import Final

from meshkit_chaos.base.errors import ChaosError
from meshkit_chaos.conformance.case import Broken, Case
from meshkit_chaos.environments.fingerprints import diff_fingerprints
from meshkit_chaos.environments.protocol import Environment
from meshkit_chaos.faults import (
    LEVER_NAMES,
    Condition,
    CpuLimit,
    DescriptorLimit,
    DiskFill,
    Impose,
    IoLimit,
    Join,
    Kill,
    Leave,
    LeverCall,
    LeverName,
    Lift,
    LinkPolicy,
    MemberState,
    MemoryLimit,
    MovedClock,
    NamedLever,
    NodeDrain,
    OtherCertificate,
    Pause,
    ProcessHit,
    Resume,
    Shape,
    Start,
    States,
    Stop,
    Unshape,
    condition_name,
    lever_name,
)
from meshkit_chaos.faults.conditions import FileDamage, PowerLoss, ProxyFault
from meshkit_chaos.scenario.environment_kinds.registry import is_deployed
from meshkit_chaos.slo import Duration

_LAYER: Final = "conformance"
_FAULT_DURATION: Final = Duration(60 * 10**9)
_UNKNOWN_MEMBER: Final = "no-such-member"


def build_trial_calls(
    environment: Environment, without: Collection[LeverName] = ()
) -> dict[LeverName, tuple[LeverCall, LeverCall]]:
    """Return, by name, an example call and its undo for each disruptive action that the environment supports.

    The conformance checks run these actions, such as kill or pause, on the first member. Those in ``without`` are left out.
    """
    members = environment.capabilities().members
    member, others = members[0], members[1:]
    shape = Shape(member=member, towards=others, policy=LinkPolicy(cut=True), layer=_LAYER, lasting=_FAULT_DURATION)
    pairs: tuple[tuple[LeverCall, LeverCall], ...] = (
        (Kill(member), Start(member)),
        (Stop(member), Start(member)),
        (Pause(member), Resume(member)),
        (shape, Unshape(member=member, layer=_LAYER)),
        (Leave(member), Join(member)),
        *_mild_condition_calls(member),
    )
    levers = environment.capabilities().all_levers - set(without)
    return {lever_name(call): (call, undo) for call, undo in pairs if {lever_name(call), lever_name(undo)} <= levers}


def _mild_condition_calls(member: str) -> Iterator[tuple[Impose, Lift]]:
    """Yield the calls that apply and remove each resource limit, full disk, clock shift or certificate change on a member.

    They are mild enough not to crash it.
    """
    limits = (DescriptorLimit(more=50), CpuLimit(share=0.5), MemoryLimit(more=2**26), IoLimit(size=2**20))
    return _impose_and_lift_calls(member, *limits, DiskFill(left=2**20), MovedClock(ahead=60), OtherCertificate(what="rotated"))


def _system_specific_calls(member: str) -> Iterator[tuple[Impose, Lift]]:
    """Yield example calls that apply and remove the faults that need a specific program, file, custom action, node or proxy.

    The names in them are placeholders. Only a conformance case with that specific fault can really inject these.
    """
    return _impose_and_lift_calls(
        member,
        ProcessHit(act="pause", program="no-such-program"),
        NamedLever(name="no-such-lever"),
        NodeDrain(scope="node"),
        PowerLoss(),
        FileDamage(path="no-such-file", damage="delete"),
        ProxyFault(action="hang"),
    )


def _impose_and_lift_calls(member: str, *conditions: Condition) -> Iterator[tuple[Impose, Lift]]:
    """Yield, for each resource limit or other condition, the calls that apply it to the member and that remove it."""
    for condition in conditions:
        lever = condition_name(condition)
        yield (
            Impose(member=member, condition=condition, layer=_LAYER, lasting=_FAULT_DURATION),
            Lift(member=member, condition=lever, layer=_LAYER),
        )


def shows_effect_of(lever: LeverName, state: MemberState) -> bool:
    """Return whether a member's state shows the effect of an action, such as being down after a kill."""
    match lever:
        case "kill" | "stop":
            return not state.up
        case "pause":
            return state.up and state.paused
        case "leave":
            return not state.up and state.membership == "out"
        case "shape":
            return _LAYER in state.layers
        case _:
            return _LAYER in state.conditions


async def members_are_seen(case: Case) -> None:
    """Check that every member in the environment's capabilities is observed and is up."""
    async with case.open() as environment:
        members = environment.capabilities().members
        states = await case.until(
            environment, lambda now: _describe_members_not_up(now, members), "after deployment every member is up"
        )
        if missing := set(members) - set(states):
            raise Broken(f"observe() must report every member: {', '.join(sorted(missing))} is missing")


def _describe_members_not_up(states: States, members: tuple[str, ...]) -> str:
    """List the members that are missing, down or paused as text, or return an empty string if all are up."""
    return ", ".join(
        f"{name} is not up" for name in members if name not in states or not states[name].up or states[name].paused
    )


async def levers_act_and_are_undone(case: Case) -> None:
    """Check that each action affects only its member, that its undo restores the member, and that both are idempotent."""
    async with case.open() as environment:
        before = await environment.observe()
        for lever, (call, undo) in build_trial_calls(environment, case.without).items():
            for time in ("once", "twice"):
                await environment.pull(call)
                await case.until(
                    environment, partial(_describe_missing_effect, call, lever), f"{lever} {time} must be observable"
                )
            await _require_others_unchanged(environment, before, call)
            for time in ("once", "twice"):
                await environment.pull(undo)
                await case.as_before(environment, before, f"{lever_name(undo)} {time} undoes {lever}")


def _describe_missing_effect(call: LeverCall, lever: LeverName, states: States) -> str:
    """Return "" if the call's member shows the action's effect, or else a description of its state."""
    return "" if shows_effect_of(lever, states[call.member]) else f"{call.member} is {states[call.member]}"


async def _require_others_unchanged(environment: Environment, before: States, call: LeverCall) -> None:
    """Raise Broken if an action has changed any member other than its own."""
    others = {name: state for name, state in (await environment.observe()).items() if name != call.member}
    if changed := diff_fingerprints({name: state for name, state in before.items() if name != call.member}, others):
        raise Broken(f"{lever_name(call)} of {call.member} must not affect other members: {'; '.join(changed)}")


async def undoing_nothing_does_nothing(case: Case) -> None:
    """Check that an undo without a preceding fault changes no member and replaces no process."""
    async with case.open() as environment:
        before = await environment.observe()
        for lever, (_, undo) in build_trial_calls(environment, case.without).items():
            await environment.pull(undo)
            after = await environment.observe()
            if (changed := diff_fingerprints(before, after)) or before[undo.member].identity != after[undo.member].identity:
                raise Broken(
                    f"the undo of {lever} must not change a member that had no fault: {'; '.join(changed) or 'it was replaced'}"
                )


async def others_can_undo(case: Case) -> None:
    """Check that a separate process, with no knowledge of this one, can undo each action."""
    assert case.elsewhere is not None
    async with case.open() as environment:
        before = await environment.observe()
        for lever, (call, undo) in build_trial_calls(environment, case.without).items():
            await environment.pull(call)
            await case.elsewhere(environment, (undo,))
            await case.as_before(environment, before, f"{lever} can be undone by another process")


async def unknown_members_are_refused(case: Case) -> None:
    """Check that an action on an unknown member raises an error."""
    async with case.open() as environment:
        for call in (
            call for name, call in _sample_calls(_UNKNOWN_MEMBER).items() if name in environment.capabilities().all_levers
        ):
            await _require_rejected(environment, call, "an action on an unknown member must be rejected")


async def missing_levers_are_refused(case: Case) -> None:
    """Check that an action which the environment does not support is rejected and changes nothing."""
    async with case.open() as environment:
        capabilities, before = environment.capabilities(), await environment.observe()
        for name, call in _sample_calls(capabilities.members[0]).items():
            if name not in capabilities.all_levers:
                await _require_rejected(environment, call, "an action that the environment does not support must be rejected")
        await case.as_before(environment, before, "a rejected action must change nothing")


def _sample_calls(member: str) -> dict[LeverName, LeverCall]:
    """Return one example call on a member for every action that exists, by action name."""
    calls: tuple[LeverCall, ...] = (
        *(Kill(member), Stop(member), Start(member), Pause(member), Resume(member)),
        Shape(member=member, towards=(member,), policy=LinkPolicy(cut=True), layer=_LAYER, lasting=Duration(10**9)),
        Unshape(member=member, layer=_LAYER),
        *(Leave(member), Join(member)),
        *(call for pair in (*_system_specific_calls(member), *_mild_condition_calls(member)) for call in pair),
    )
    assert {lever_name(call) for call in calls} == set(LEVER_NAMES), "the conformance kit does not know this action"
    return {lever_name(call): call for call in calls}


async def _require_rejected(environment: Environment, call: LeverCall, rule: str) -> None:
    """Run an action, and raise Broken unless the environment rejects it."""
    try:
        await environment.pull(call)
    except ChaosError:
        return
    raise Broken(f"{rule}: {lever_name(call)} of {call.member} was reported as done")


async def teardown_leaves_nothing(case: Case) -> None:
    """Check that teardown stops every member and reports no leftovers, also when it is repeated."""
    async with case.open() as environment:
        for time in ("once", "twice"):
            if leftovers := await environment.teardown():
                raise Broken(f"teardown {time} leaves nothing: {'; '.join(leftovers)}")
        up = [name for name, state in (await environment.observe()).items() if state.up]
        state = getattr(environment, "state", None)
        if up and (environment.data_folder or (state is not None and is_deployed(state.description))):
            raise Broken(f"after teardown no member is up: {', '.join(up)}")
