"""Faults that only the operator knows how to do: a lever of the environment's document is pulled by its name."""

from __future__ import annotations

from typing import Final

from meshkit_chaos.faults.conditions import UNOBSERVABLE, NamedLever, Reading
from meshkit_chaos.faults.fault import Aim, Fault
from meshkit_chaos.faults.imposing import imposed, imposing
from meshkit_chaos.faults.levers import LeverCall, Lift
from meshkit_chaos.faults.parameters import Parameter

_WHICH: Final = (Parameter(name="name", type="lever", doc="The lever, as `named_levers` of the environment names it."),)


def _undone(aim: Aim) -> tuple[LeverCall, ...]:
    name = aim.text("name")
    return tuple(Lift(member=member, condition="named-lever", layer=aim.node, named=name) for member in aim.targets)


def _unanswered(_aim: Aim, reading: Reading) -> str | None:
    return "the lever's check got no answer" if UNOBSERVABLE in reading.figures else None


LEVER: Final = Fault(
    kind="lever",
    summary="Pull a lever of your own, which the environment's document describes below `named_levers`: a command that does "
    "it, one that undoes it, and a check that holds meanwhile.",
    inject=imposing(lambda aim: NamedLever(name=aim.text("name"))),
    revert=_undone,
    pulls=("named-lever",),
    undone_by=("lift",),
    effect=imposed("named-lever", _unanswered),
    effect_doc="the lever's check holds, and did not before",
    example="- fault: lever\n  target: {count: 1}\n  with: {name: drained}\n  hold: 5s",
    parameters=_WHICH,
    silences=False,
    may_end=True,
    asks_member=True,
)
ACT: Final = Fault(
    kind="act",
    summary="Do what an operator does now and then, such as a switchover or a rebalance: a lever of `named_levers` without an "
    "undo. It is over once its check says that it is done.",
    inject=imposing(lambda aim: NamedLever(name=aim.text("name"))),
    revert=_undone,
    pulls=("named-lever",),
    undone_by=("lift",),
    effect=imposed("named-lever", _unanswered),
    effect_doc="the lever's check holds, and did not before",
    example="- fault: act\n  target: {role: leader}\n  with: {name: switchover}",
    parameters=_WHICH,
    silences=False,
    may_end=True,
    asks_member=True,
    momentary=True,
)

NAMED_FAULTS: Final = (LEVER, ACT)
