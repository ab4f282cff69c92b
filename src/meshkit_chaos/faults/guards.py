"""Checks that a fault's actions affect only its targets, and wrappers that turn a plug-in fault's bugs into messages."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.faults.actions import (
    OPPOSITES,
    Kill,
    Leave,
    LeverCall,
    Lift,
    Pause,
    Resume,
    Shape,
    Stop,
    Unshape,
    find_lasting_call,
    lever_name,
)
from meshkit_chaos.faults.kind import Aim, Fault


def require_calls_on_targets(fault: Fault, aim: Aim, calls: tuple[LeverCall, ...]) -> None:
    """Raise EnvironmentProblem if a fault's ``calls`` use an undeclared action, or affect a member that is no target.

    ``aim`` holds the injection's targets. The exception is a network fault, which may also affect what other members send to a
    target.
    """
    for call in calls:
        if lever_name(call) not in fault.pulls:
            raise EnvironmentProblem(f"the fault {fault.kind} runs the action {lever_name(call)}, which it does not declare")
        towards_targets = isinstance(call, Shape) and set(call.towards) <= set(aim.targets)
        if call.member not in aim.targets and not towards_targets:
            raise EnvironmentProblem(
                f"the fault {fault.kind} would run {lever_name(call)} on {call.member}, which is not one of its targets"
            )


def require_complete_revert(fault: Fault, calls: tuple[LeverCall, ...], undo: tuple[LeverCall, ...]) -> None:
    """Raise EnvironmentProblem if a fault's revert (``undo``) uses an undeclared action, or misses a member of ``calls``."""
    if undeclared := ", ".join(sorted({lever_name(call) for call in undo} - set(fault.undone_by))):
        raise EnvironmentProblem(f"a revert must run only the actions that it declares: {undeclared} is not declared")
    if untouched := ", ".join(sorted({call.member for call in calls} - {call.member for call in undo})):
        raise EnvironmentProblem(f"a revert must undo everything that the injection changes, but it misses {untouched}")


PLUGIN_BUG: Final = "has a bug"
"""The words by which a message about a broken plug-in is recognised."""


def guard_plugin_fault(fault: Fault) -> Fault:
    """Return the fault with checked functions. The planner rejects it if its injection or its revert is broken."""

    def revert(aim: Aim) -> tuple[LeverCall, ...]:
        # Start and Join wait until the member is ready, which a frozen or impaired member may never be.
        calls = _checked_calls(fault, "revert", aim)
        # An injection can end after any action, so a Kill that follows a Pause may never run.
        paused = (call.member for call in _checked_calls(fault, "inject", aim) if isinstance(call, Pause))
        calls += tuple(resume for resume in map(Resume, dict.fromkeys(paused)) if resume not in calls)
        return tuple(sorted(calls, key=lambda call: not isinstance(call, Resume | Unshape | Lift)))

    def inject(aim: Aim) -> tuple[LeverCall, ...]:
        calls = _checked_calls(fault, "inject", aim)
        try:
            require_calls_on_targets(fault, aim, calls)
            _require_no_frozen_member_stopped(calls)
        except EnvironmentProblem as error:
            raise ValueError(_describe_bug(fault, "inject", f"is unsafe: {error.message}")) from error
        try:  # what cannot be reverted must not be injected
            own, undo = _checked_calls(fault, "revert", aim), revert(aim)
            require_complete_revert(fault, calls, own)
            _require_opposite_actions((*calls, *(call for call in undo if call in own)))
            for done in range(1, len(calls)):
                _require_opposite_actions((*calls[:done], *undo), " in the revert, because the injection may be interrupted")
            _require_no_other_member_harmed(aim, undo)
        except EnvironmentProblem as error:
            raise ValueError(_describe_bug(fault, "revert", f"is unsafe: {error.message}")) from error
        return calls

    toll = None if fault.toll is None else _guard_check(fault, "toll")
    undone_by = (*fault.undone_by, "resume") if "pause" in fault.pulls and "resume" not in fault.undone_by else fault.undone_by
    return replace(fault, inject=inject, revert=revert, undone_by=undone_by, effect=_guard_check(fault, "effect"), toll=toll)


def _require_opposite_actions(calls: tuple[LeverCall, ...], where: str = "") -> None:
    """Raise EnvironmentProblem unless each harmful action, even in the revert, is followed by one that undoes it."""
    if (call := find_lasting_call(calls)) is not None:
        opposite = OPPOSITES[type(call)][0]
        raise EnvironmentProblem(f"{type(call).__name__} on {call.member} must be undone with {opposite.__name__}{where}")


def _require_no_frozen_member_stopped(calls: tuple[LeverCall, ...]) -> None:
    """Raise EnvironmentProblem for a graceful stop of a paused member, which could only time out."""
    frozen: set[str] = set()
    for call in calls:
        if isinstance(call, Stop | Leave) and call.member in frozen:
            raise EnvironmentProblem(f"{call.member} is paused, so it cannot react to {type(call).__name__}; use Kill")
        if isinstance(call, Pause):
            frozen.add(call.member)
        elif isinstance(call, Resume | Kill):
            frozen.discard(call.member)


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
