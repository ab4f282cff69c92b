"""The grammar of ``named_levers:`` in an environment document: what only the operator knows how to do to a member.

Takes plain values; gives models that mirror the document. Refuses what is not in the grammar.
"""

from __future__ import annotations

from typing import Literal

from meshkit_chaos.scenario.environment import NamedLeverDescription
from meshkit_chaos.scenario.filling import filled
from meshkit_chaos.scenario.grammar_checks import ArgumentList, CheckText
from meshkit_chaos.scenario.grammar_model import Strict
from meshkit_chaos.scenario.grammar_values import Span, key, needed


class NamedLeverText(Strict):
    """A lever of your own: the fault `lever` pulls it, and undoes it; without `undo` it is a step of the fault `act`."""

    do: ArgumentList = needed(
        "The command that does it: an argument list, never a shell. May hold templates.",
        examples=[["meshctl", "drain", "${member.name}"]],
    )
    undo: ArgumentList | None = key(
        "The command that undoes it. It is run whenever `do` was begun, so it must do no harm where there is nothing to undo.",
        NamedLeverDescription.undo,
        examples=[["meshctl", "undrain", "${member.name}"]],
    )
    check: CheckText = needed(
        "What holds while the lever is in force, and neither before nor after; without `undo`: what holds once it is done.",
        examples=[{"command": ["meshctl", "is-drained", "${member.name}"]}],
    )
    within: Span | None = key(
        "How long the command may take, and then the check to hold; the same for the undo.", NamedLeverDescription.within
    )
    simulated: Literal["nothing", "unavailable", "new-leader"] | None = key(
        "What it does to the member of a simulated mesh, where no command runs: nothing that others notice; the member answers "
        "nobody until it is undone; or, where it leads, another one does.",
        NamedLeverDescription.simulated,
    )

    def value(self) -> NamedLeverDescription:
        return filled(NamedLeverDescription, self, do=self.do, check=self.check.value())
