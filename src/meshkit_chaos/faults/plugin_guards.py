"""Wrappers around a plug-in fault's functions, which turn their bugs into messages that name the plug-in."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults.kind_definition_type import Aim, Fault
from meshkit_chaos.faults.member_action_types import LeverCall
from meshkit_chaos.faults.target_safety_check import require_calls_on_targets, require_complete_revert


def guard_plugin_fault(fault: Fault) -> Fault:
    """Return the fault with checked functions. The planner rejects it if its injection or its revert is broken."""

    def revert(aim: Aim) -> tuple[LeverCall, ...]:
        return _checked_calls(fault, "revert", aim)

    def inject(aim: Aim) -> tuple[LeverCall, ...]:
        calls = _checked_calls(fault, "inject", aim)
        try:
            require_calls_on_targets(fault, aim, calls)
        except EnvironmentProblem as error:
            raise ValueError(_describe_bug(fault, "inject", f"is unsafe: {error.message}")) from error
        try:  # what cannot be reverted must not be injected
            require_complete_revert(fault, calls, revert(aim))
        except EnvironmentProblem as error:
            raise ValueError(_describe_bug(fault, "revert", f"is unsafe: {error.message}")) from error
        return calls

    toll = None if fault.toll is None else _guard_check(fault, "toll")
    return replace(fault, inject=inject, revert=revert, effect=_guard_check(fault, "effect"), toll=toll)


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
    return f"the plug-in {fault.kind!r} has a bug: its `{function}` {what}"
