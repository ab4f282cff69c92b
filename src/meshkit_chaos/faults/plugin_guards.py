"""Wrappers around a plug-in fault's functions, which turn their bugs into messages that name the plug-in."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final

from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults.kind_definition_type import Aim, Fault
from meshkit_chaos.faults.member_action_types import (
    OPPOSITES,
    LeverCall,
    Lift,
    Resume,
    Unshape,
    find_lasting_call,
)
from meshkit_chaos.faults.target_safety_check import require_calls_on_targets, require_complete_revert

PLUGIN_BUG: Final = "has a bug"
"""The words by which a message about a broken plug-in is recognised."""


def guard_plugin_fault(fault: Fault) -> Fault:
    """Return the fault with checked functions. The planner rejects it if its injection or its revert is broken."""

    def revert(aim: Aim) -> tuple[LeverCall, ...]:
        # Start and Join wait until the member is ready, which a frozen or impaired member may never be.
        calls = _checked_calls(fault, "revert", aim)
        return tuple(sorted(calls, key=lambda call: not isinstance(call, Resume | Unshape | Lift)))

    def inject(aim: Aim) -> tuple[LeverCall, ...]:
        calls = _checked_calls(fault, "inject", aim)
        try:
            require_calls_on_targets(fault, aim, calls)
        except EnvironmentProblem as error:
            raise ValueError(_describe_bug(fault, "inject", f"is unsafe: {error.message}")) from error
        try:  # what cannot be reverted must not be injected
            undo = revert(aim)
            require_complete_revert(fault, calls, undo)
            _require_opposite_actions((*calls, *undo))
            _require_no_other_member_harmed(aim, undo)
        except EnvironmentProblem as error:
            raise ValueError(_describe_bug(fault, "revert", f"is unsafe: {error.message}")) from error
        return calls

    toll = None if fault.toll is None else _guard_check(fault, "toll")
    return replace(fault, inject=inject, revert=revert, effect=_guard_check(fault, "effect"), toll=toll)


def _require_opposite_actions(calls: tuple[LeverCall, ...]) -> None:
    """Raise EnvironmentProblem unless each harmful action, even in the revert, is followed by one that undoes it."""
    if (call := find_lasting_call(calls)) is not None:
        opposite = OPPOSITES[type(call)][0]
        raise EnvironmentProblem(f"{type(call).__name__} on {call.member} must be undone with {opposite.__name__}")


def _require_no_other_member_harmed(aim: Aim, undo: tuple[LeverCall, ...]) -> None:
    for call in undo:
        if type(call) in OPPOSITES and call.member not in aim.targets:
            raise EnvironmentProblem(f"it runs {type(call).__name__} on {call.member}, which is not a target")


def _checked_calls(fault: Fault, function: str, aim: Aim) -> tuple[LeverCall, ...]:
    """Return the actions from a fault's ``inject`` or ``revert``. Raises ValueError unless there is at least one."""
    try:
        calls = getattr(fault, function)(aim)
    except ValueError:
        raise  # the documented way to reject the targets
    except (Exception, SystemExit) as error:
        raise ValueError(_describe_bug(fault, function, f"raised {error!r}")) from error
    if not isinstance(calls, tuple | list) or not calls or not all(isinstance(call, LeverCall) for call in calls):
        raise ValueError(_describe_bug(fault, function, f"returned {calls!r}; expected a tuple of at least one action"))
    return tuple(calls)


def _guard_check(fault: Fault, function: str) -> Callable[..., str | None]:
    """Wrap a fault's ``effect`` or ``toll``. A broken one reports its bug, so the fault does not count as effective."""

    def check(*arguments: Any) -> str | None:
        try:
            message = getattr(fault, function)(*arguments)
        except (Exception, SystemExit) as error:  # noqa: BLE001  # the run must go on to its rollback
            return _describe_bug(fault, function, f"raised {error!r}")
        if message is None or (isinstance(message, str) and message):
            return message
        return _describe_bug(fault, function, f"returned {message!r}; expected None or a message")

    return check


def _describe_bug(fault: Fault, function: str, what: str) -> str:
    return f"the plug-in {fault.kind!r} {PLUGIN_BUG}: its `{function}` {what}"
