"""Builders for the inject, revert and effect functions of faults that apply a condition, such as a limit."""

from collections.abc import Callable

from meshkit_chaos.faults.actions import Impose, LeverCall, Lift, Start
from meshkit_chaos.faults.conditions import Condition, ConditionName, Reading
from meshkit_chaos.faults.kind import Aim, Calls, Effect, States

ReadingCheck = Callable[[Aim, Reading], str | None]
"""Checks a condition's measurements. Returns None if the fault took effect, or else what is missing."""


def make_condition_inject(condition: Callable[[Aim], Condition]) -> Calls:
    """Return a fault's ``inject`` function, which applies a resource limit or other condition to every target.

    ``condition`` builds it from the injection's parameters. It is applied under the injection's name, so that it can be removed
    independently of other faults.
    """

    def calls(aim: Aim) -> tuple[LeverCall, ...]:
        """Return the actions that apply a resource limit or other condition to each target of an injection (``aim``)."""
        applied = condition(aim)
        return tuple(Impose(member=member, condition=applied, layer=aim.node, lasting=aim.lasting) for member in aim.targets)

    return calls


def make_condition_revert(name: ConditionName, *, restart: bool = False) -> Calls:
    """Return a fault's ``revert`` function, which removes a resource limit or other condition from every target.

    With ``restart``, each target is also started, because the condition may have crashed it.
    """

    def calls(aim: Aim) -> tuple[LeverCall, ...]:
        """Return the actions that remove a resource limit or other condition from each target of an injection (``aim``)."""
        lifts = {member: Lift(member=member, condition=name, layer=aim.node) for member in aim.targets}
        return tuple(call for member, lift in lifts.items() for call in ((lift, Start(member)) if restart else (lift,)))

    return calls


def make_condition_effect(
    name: ConditionName, check: ReadingCheck = lambda _aim, _reading: None, *, unless_dead: bool = True
) -> Effect:
    """Return a function that verifies that a fault's resource limit or other condition took effect on a member.

    The condition ``name`` must be active, and its measurements must pass ``check``. With ``unless_dead``, a member that died
    under the condition needs no measurement. Pass False if the measurements outlive the member.
    """

    def effect(aim: Aim, member: str, before: States, after: States) -> str | None:
        """Return None if a fault's resource limit or other condition took effect on the member, or else the reason why not.

        ``aim`` describes the injection. ``before`` and ``after`` hold the members' states before and after it.
        """
        reading = after[member].conditions.get(aim.node)
        if reading is None or reading.lever != name:
            return f"{name} is not active on the member" if after[member].up else "the member is down"
        if not after[member].up and (unless_dead or not reading.figures):  # the condition may have crashed it
            return None if before[member].up else "the member was already down"
        return check(aim, reading)

    return effect
