"""Runs undo calls and compares members with their fingerprint, for the engine, the watchdog and ``recover``.

Problems, including lever errors, are returned as messages and not raised.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from typing import Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.fingerprints import diff_fingerprints
from meshkit_chaos.environments.protocol import Environment, HasSidecars
from meshkit_chaos.faults import LeverCall, MemberState
from meshkit_chaos.scenario.environment.model import EnvironmentDescription, ReadinessCheck
from meshkit_chaos.slo import Duration

ReadyOf = Callable[[str], ReadinessCheck | None]
"""A function that returns the readiness condition of a member or dependency by name, or None if it has none."""
Pull = Callable[[LeverCall], Awaitable[None]]
TIMED_OUT: Final = "it did not finish in time"
_EARLIER_ERROR: Final = "before that: "
_READY_TIMEOUT: Final = Duration(2 * 10**9)
_OBSERVE_TIMEOUT_S: Final = 300.0
"""A safety limit for an environment that never responds. A run without active faults has no other deadline."""


async def run_undo_calls(
    environment: Environment, calls: tuple[LeverCall, ...], within_ns: int, *, last_error: str = "", pull: Pull | None = None
) -> str:
    """Run the actions (lever calls) that undo a fault, in parallel across members.

    Return the errors, or an empty string on success. ``last_error`` comes from an earlier attempt, and is repeated if this one
    times out, because the last attempt may have had almost no time. ``pull`` runs each call in place of the environment.
    """
    by_member: dict[str, list[LeverCall]] = {}
    for call in calls:
        by_member.setdefault(call.member, []).append(call)
    if not by_member:
        return ""
    tasks = [asyncio.create_task(_pull_in_order(pull or environment.pull, member_calls)) for member_calls in by_member.values()]
    try:
        await asyncio.wait(tasks, timeout=max(within_ns, 0) / 1e9)
    finally:
        for task in tasks:
            task.cancel()
        results = await asyncio.gather(*tasks, return_exceptions=True)
    errors = [TIMED_OUT if isinstance(result, BaseException) else result for result in results if result]
    if last_error and any(error.startswith(TIMED_OUT) for error in errors):
        errors.append(_EARLIER_ERROR + last_error.rpartition(_EARLIER_ERROR)[2])
    return "; ".join(errors)


async def _pull_in_order(pull: Pull, calls: list[LeverCall]) -> str:
    """Run one member's actions (lever calls) in order with ``pull``, and return the first error or an empty string.

    An action that is cancelled while waiting adds what it was waiting for as a note to the exception, which is included.
    """
    try:
        for call in calls:
            await pull(call)
    except asyncio.CancelledError as error:
        return ": ".join((TIMED_OUT, *getattr(error, "__notes__", ())))
    except Exception as error:  # noqa: BLE001  # whatever failed, the other members must still be reverted
        return str(error) or type(error).__name__
    return ""


def find_changed_members(
    before: Mapping[str, MemberState], after: Mapping[str, MemberState], *, among: Collection[str]
) -> frozenset[str]:
    """Return the members in ``among`` whose state differs between two snapshots."""
    both = before.keys() & after.keys() & set(among)
    return frozenset(name for name in both if diff_fingerprints({name: before[name]}, {name: after[name]}))


async def compare_with_fingerprint(
    environment: Environment,
    before: dict[str, MemberState] | None,
    *,
    ready: ReadyOf | None = None,
    touched: Collection[str] = (),
) -> tuple[dict[str, MemberState] | None, tuple[str, ...]]:
    """Observe the members, and return their states and how they differ from ``before``.

    If the observation fails or times out, the states are None and the failure counts as a difference. The ``touched`` members
    had a fault, and must also pass their ``ready`` check.
    """
    try:
        async with asyncio.timeout(_OBSERVE_TIMEOUT_S):
            after = await environment.observe()
            if before is None:
                return after, ("the original state of the members was not recorded",)
            differences = diff_fingerprints(before, after)
            if ready is not None and not differences:
                unready = await describe_not_ready(environment, ready, [name for name in touched if before[name].up])
                differences = tuple(unready.values())
    except EnvironmentProblem as error:
        return None, (f"it could not be observed: {error.message}",)
    except TimeoutError:
        return None, (f"it could not be observed within {_OBSERVE_TIMEOUT_S:g} s",)
    return after, differences


async def restore_sidecars(environment: Environment, before: dict[str, MemberState] | None) -> None:
    """Reattach the sidecars of members that restarted by themselves. The verification reports any failure.

    A revert leaves them broken, because otherwise the objectives would measure a recovery that the system cannot achieve.
    """
    if isinstance(environment, HasSidecars) and before is not None:
        with contextlib.suppress(EnvironmentProblem):
            for member in sorted(find_changed_members(before, await environment.observe(), among=before)):
                await environment.reattach_sidecars(member)


async def describe_moved_roles(environment: Environment, before: Mapping[str, frozenset[str]]) -> dict[str, str]:
    """Describe each role that other members hold now. No revert moves a role back."""
    moved = {}
    with contextlib.suppress(EnvironmentProblem, TimeoutError):
        async with asyncio.timeout(_READY_TIMEOUT.seconds):
            for role, old in before.items():
                if (new := await environment.holders(role)) and new != old:
                    moved[role] = f"it moved from {', '.join(sorted(old))} to {', '.join(sorted(new))}, and stays there"
    return moved


async def describe_not_ready(environment: Environment, ready: ReadyOf, names: Iterable[str]) -> dict[str, str]:
    """Run the readiness checks of the named members, and return a message for each one that fails."""
    checks = {name: when.check for name in names if (when := ready(name)) is not None}
    results = await asyncio.gather(*(environment.check(name, check, _READY_TIMEOUT) for name, check in checks.items()))
    return {
        name: f"{name} is up but not ready: {result.detail or 'its readiness check fails'}"
        for name, result in sorted(zip(checks, results, strict=True), key=lambda pair: pair[0])
        if not result.ok
    }


def describe_not_running(states: Mapping[str, MemberState]) -> tuple[str, ...]:
    """Return a message for each member that is down or paused. No earlier state is needed for this."""
    return tuple(
        f"{name} is {'paused' if state.paused else 'down'}" for name, state in states.items() if state.paused or not state.up
    )


async def describe_not_serving(environment: Environment, description: EnvironmentDescription) -> tuple[str, ...]:
    """Return a message for each member or dependency that is down, paused or not ready."""
    if problems := describe_not_running(await environment.observe()):
        return problems
    names = (*environment.capabilities().members, *description.dependency_names)
    return tuple((await describe_not_ready(environment, description.readiness_check_of, names)).values())
