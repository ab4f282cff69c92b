"""Faults that run a custom action, which the user defines under ``named_levers`` in the environment file."""

from typing import Final

from meshkit_chaos.faults.actions import LeverCall, Lift
from meshkit_chaos.faults.builders import make_condition_inject
from meshkit_chaos.faults.conditions import Figure, NamedLever
from meshkit_chaos.faults.kind import Aim, Fault, States
from meshkit_chaos.faults.parameters import Parameter

_PARAMETERS: Final = (
    Parameter(name="name", type="lever", doc="The name of the custom action, as defined in the environment's `named_levers`."),
)


def _revert_calls(aim: Aim) -> tuple[LeverCall, ...]:
    """Return the calls that undo a user-defined action on each target of a fault injection (``aim``)."""
    name = aim.text("name")
    return tuple(Lift(member=member, condition="named-lever", layer=aim.node, named=name) for member in aim.targets)


def _effect(aim: Aim, member: str, before: States, after: States) -> str | None:
    """Return why a custom action did not take effect, or None. Its own check decides, also on a member that is down."""
    reading = after[member].conditions.get(aim.node)
    if reading is None or reading.lever != "named-lever":
        return "named-lever is not active on the member" if after[member].up else "the member is down"
    has_ended_member = before[member].up and not after[member].up
    return "the action's check got no response" if Figure.UNOBSERVABLE in reading.measured and not has_ended_member else None


LEVER: Final = Fault(
    kind="lever",
    summary="Run a custom action that you define under `named_levers` in the environment file. The action has a command that "
    "applies it, a command that undoes it, and a check that succeeds while it is in effect.",
    inject=make_condition_inject(lambda aim: NamedLever(name=aim.text("name"))),
    revert=_revert_calls,
    pulls=("named-lever",),
    undone_by=("lift",),
    effect=_effect,
    effect_doc="the action's check fails before the injection and succeeds after it",
    example="- fault: lever\n  target: {count: 1}\n  with: {name: drained}\n  hold: 5s",
    parameters=_PARAMETERS,
    silences=False,
    may_end=True,
    asks_member=True,
)
ACT: Final = Fault(
    kind="act",
    summary="Run a one-off operational task, such as a switchover or a rebalance. Define it under `named_levers`, without an "
    "undo command. The task is finished when its check succeeds.",
    inject=make_condition_inject(lambda aim: NamedLever(name=aim.text("name"))),
    revert=_revert_calls,
    pulls=("named-lever",),
    undone_by=("lift",),
    effect=_effect,
    effect_doc="the action's check fails before the injection and succeeds after it",
    example="- fault: act\n  target: {role: leader}\n  with: {name: switchover}",
    parameters=_PARAMETERS,
    silences=False,
    may_end=True,
    asks_member=True,
    momentary=True,
)

NAMED_FAULTS: Final = (LEVER, ACT)
