"""The conformance rules for fault kinds, the list of all rules, and the function that runs one.

Each rule's function name is published as the name of its check.
"""

from collections.abc import Callable, Coroutine
from typing import Any, Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.conformance import environment_rules
from meshkit_chaos.conformance.case import Broken, Case, Check
from meshkit_chaos.environments.protocol import Environment
from meshkit_chaos.faults import Aim, Effect, LeverCall, States
from meshkit_chaos.faults.actions import UNLISTED_LEVERS
from meshkit_chaos.faults.guards import require_calls_on_targets, require_complete_revert
from meshkit_chaos.slo.json_codec import decode, encode


def _inject_and_revert_calls(case: Case, aim: Aim) -> tuple[tuple[LeverCall, ...], tuple[LeverCall, ...]]:
    """Return the action calls that inject a conformance case's fault, and those that revert it.

    ``aim`` holds the fault's targets and parameters.
    """
    assert case.fault is not None
    return case.fault.inject(aim), case.fault.revert(aim)


async def it_does_what_it_declares(case: Case) -> None:
    """Check that a fault's calls are declared, affect only its targets, are deterministic and survive serialisation."""
    assert case.fault is not None
    async with case.open() as environment:
        aim = case.aim(environment)
        calls, undo = _inject_and_revert_calls(case, aim)
        try:
            require_calls_on_targets(case.fault, aim, calls)
            require_complete_revert(case.fault, calls, undo)
        except EnvironmentProblem as error:
            raise Broken(error.message) from None
        if missing := sorted(case.fault.levers - environment.capabilities().all_levers - UNLISTED_LEVERS):
            raise Broken(f"the environment must support the actions of {case.fault.kind}, but it lacks {', '.join(missing)}")
        if (calls, undo) != _inject_and_revert_calls(case, aim):
            raise Broken("the same targets and parameters must give the same calls")
        if decode(encode((calls, undo)), tuple[tuple[LeverCall, ...], tuple[LeverCall, ...]]) != (calls, undo):
            raise Broken("calls must be unchanged after they are written to a journal and read back")


async def it_is_seen_to_bite(case: Case) -> None:
    """Check that a fault's effect appears only after injection, that its impact is measurable, and that its revert is clean."""
    assert case.fault is not None
    async with case.open() as environment:
        aim, before = case.aim(environment), await environment.observe()
        if false_positives := [member for member in aim.targets if case.fault.effect(aim, member, before, before) is None]:
            raise Broken(
                f"no effect may be reported without an injection, but {case.fault.kind} is reported to have taken effect on "
                f"{false_positives}"
            )
        calls, undo = _inject_and_revert_calls(case, aim)
        await _run_calls(environment, calls)
        await _wait_for_effect(
            case, environment, before, case.fault.effect, f"{case.fault.kind} must be observed to take effect"
        )
        if case.fault.toll is not None and case.tolls:
            await _wait_for_effect(
                case, environment, before, case.fault.toll, f"the impact of {case.fault.kind} must be measurable"
            )
        await _run_calls(environment, undo)
        await case.as_before(environment, before, f"the revert of {case.fault.kind} restores the fingerprint")


async def _wait_for_effect(case: Case, environment: Environment, before: States, effect: Effect, rule: str) -> None:
    """Wait until an effect is observed on every target. Raises Broken with the rule on a timeout."""
    aim = case.aim(environment)

    def describe_missing_effects(states: States) -> str:
        """Describe each target on which the fault's effect is not yet observed, or return an empty string."""
        problems = {member: effect(aim, member, before, states) for member in aim.targets}
        return "; ".join(f"{member}: {problem}" for member, problem in problems.items() if problem is not None)

    await case.until(environment, describe_missing_effects, rule)


async def _run_calls(environment: Environment, calls: tuple[LeverCall, ...]) -> None:
    """Run these actions, such as killing or starting a member, on the environment in order."""
    for call in calls:
        await environment.pull(call)


async def twice_is_once(case: Case) -> None:
    """Check that a fault which is injected twice and reverted twice leaves nothing behind."""
    assert case.fault is not None
    async with case.open() as environment:
        before = await environment.observe()
        calls, undo = _inject_and_revert_calls(case, case.aim(environment))
        await _run_calls(environment, (*calls, *calls, *undo))
        await case.as_before(environment, before, f"{case.fault.kind}, injected twice, is undone by one revert")
        await _run_calls(environment, undo)
        await case.as_before(environment, before, f"a second revert of {case.fault.kind} changes nothing")


async def half_of_it_is_undone_too(case: Case) -> None:
    """Check that the full revert undoes a partial injection, whichever call the runner died at."""
    assert case.fault is not None
    async with case.open() as environment:
        before = await environment.observe()
        calls, undo = _inject_and_revert_calls(case, case.aim(environment))
        for done in range(len(calls)):
            await _run_calls(environment, calls[:done])
            await _run_calls(environment, undo)
            await case.as_before(environment, before, f"the revert must work after {done} of {len(calls)} calls")


async def others_can_undo_it(case: Case) -> None:
    """Check that a separate process can revert the fault with only the recorded calls and the environment's directory."""
    assert case.fault is not None
    assert case.elsewhere is not None
    async with case.open() as environment:
        before = await environment.observe()
        calls, undo = _inject_and_revert_calls(case, case.aim(environment))
        await _run_calls(environment, calls)
        await case.elsewhere(environment, undo)
        await case.as_before(environment, before, f"{case.fault.kind} can be undone by another process")


_Rule = Callable[[Case], Coroutine[Any, Any, None]]
_ENVIRONMENT_RULES: Final[tuple[_Rule, ...]] = (
    environment_rules.members_are_seen,
    environment_rules.levers_act_and_are_undone,
    environment_rules.undoing_nothing_does_nothing,
    environment_rules.unknown_members_are_refused,
    environment_rules.missing_levers_are_refused,
    environment_rules.teardown_leaves_nothing,
)
_FAULT_RULES: Final[tuple[_Rule, ...]] = (
    it_does_what_it_declares,
    it_is_seen_to_bite,
    twice_is_once,
    half_of_it_is_undone_too,
)


def checks(case: Case) -> tuple[Check, ...]:
    """Return the conformance checks for the case's fault or, if it has none, for its environment."""
    rules = _ENVIRONMENT_RULES if case.fault is None else _FAULT_RULES
    if case.elsewhere is not None:
        rules = (*rules, environment_rules.others_can_undo if case.fault is None else others_can_undo_it)
    return tuple(Check(work.__name__.replace("_", " "), work) for work in rules)


def hold(check: Check, case: Case) -> None:
    """Run one conformance check against a case. Raises Broken, and any error that the environment raises."""
    case.run(check.work(case))
