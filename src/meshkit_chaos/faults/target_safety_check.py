"""The safety checks that a fault's actions affect only its targets, and that its revert covers them."""

from __future__ import annotations

from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.faults.kind_definition_type import Aim, Fault
from meshkit_chaos.faults.member_action_types import LeverCall, Shape, lever_name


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
