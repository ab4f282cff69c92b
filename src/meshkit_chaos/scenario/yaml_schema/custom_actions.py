"""The YAML schema of an environment's ``named_levers``: custom actions that the user defines with commands."""

from __future__ import annotations

from typing import Literal

from meshkit_chaos.scenario.environment_file_model import NamedLeverDescription
from meshkit_chaos.scenario.yaml_schema.http_tcp_command_checks import ArgumentList, CheckText
from meshkit_chaos.yaml_loading.field_types import PositiveDuration, optional_key, required_key
from meshkit_chaos.yaml_loading.key_to_field_bindings import build_value
from meshkit_chaos.yaml_loading.strict_model import StrictModel


class NamedLeverText(StrictModel):
    """A custom action. Run it with ``fault: lever``, which later undoes it, or with ``fault: act`` if it has no ``undo``."""

    do: ArgumentList = required_key(
        "The command that applies the action, as a list of arguments (no shell). May contain templates.",
        examples=[["meshctl", "drain", "${member.name}"]],
    )
    undo: ArgumentList | None = optional_key(
        "The command that undoes the action. It runs whenever `do` was started, so it must be safe to run if there is "
        "nothing to undo.",
        NamedLeverDescription.undo,
        examples=[["meshctl", "undrain", "${member.name}"]],
    )
    check: CheckText = required_key(
        "A check that succeeds only while the action is in effect. For an action without `undo`, a check that succeeds once "
        "the action is complete.",
        examples=[{"command": ["meshctl", "is-drained", "${member.name}"]}],
    )
    within: PositiveDuration | None = optional_key(
        "The timeout for the command, and then again for its check to succeed. The same timeouts apply to the undo.",
        NamedLeverDescription.within,
    )
    simulated: Literal["nothing", "unavailable", "new-leader"] | None = optional_key(
        "The action's effect in a simulated environment, where no command runs: no visible effect, the member stops "
        "responding until the undo, or the member hands over its leadership.",
        NamedLeverDescription.simulated,
    )

    def value(self) -> NamedLeverDescription:
        """Convert these YAML settings to the frozen description of a user-defined action."""
        return build_value(NamedLeverDescription, self, do=self.do, check=self.check.value())
