"""The levers that a plan takes for those of commands are the keys that an environment's document has for them."""

from __future__ import annotations

from meshkit_chaos.scenario.kinds.attached.grammar import LeversText
from meshkit_chaos.scenario.kinds.attached.kind import COMMAND_LEVERS


def test_a_hint_names_levers_that_can_be_written() -> None:
    """Plans do not read the grammar, which takes long to build; they know its keys all the same."""
    assert set(LeversText.model_fields) == COMMAND_LEVERS
