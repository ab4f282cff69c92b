"""The capabilities of an attached environment, as determined from its file."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from meshkit_chaos.faults import CONDITION_NAMES, ConditionName, LeverName
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.kinds.kind import LIFECYCLE_LEVERS, EnvironmentKind
from meshkit_chaos.scenario.kinds.process.condition_requirements import required_setting
from meshkit_chaos.scenario.templates import MEMBER_TEMPLATES

COMMAND_LEVERS: Final[frozenset[LeverName]] = frozenset(LIFECYCLE_LEVERS)
"""The actions that an attached environment can define with commands, under its ``levers`` key."""


class AttachedKind(EnvironmentKind):
    """The kind for a system that is already running. It supports the actions for which the user wrote commands."""

    remote = True
    outlives_boots = True
    look_every_s = 2.0

    def deploys_system(self, description: EnvironmentDescription) -> bool:
        return False

    def supported_levers(self, description: EnvironmentDescription) -> tuple[LeverName, ...]:
        return tuple(description.levers)

    def supported_conditions(self, description: EnvironmentDescription) -> tuple[ConditionName, ...]:
        return ("named-lever",) if description.named_levers else ()

    def can_detect_restart(self, description: EnvironmentDescription) -> bool:
        return description.observe is not None and bool(description.observe.identity)

    def supports_drain(self, description: EnvironmentDescription) -> bool:
        """Return True, because the user's ``stop`` command is responsible for draining."""
        return True

    def member_templates(self, description: EnvironmentDescription) -> tuple[str, ...]:
        """Return the member templates without ``member.dir``, and with ``member.host`` only if all members have a host."""
        hidden = {"member.dir"} if all(member.host for member in description.members) else {"member.dir", "member.host"}
        return tuple(name for name in MEMBER_TEMPLATES if name not in hidden)

    def missing_levers_hint(self, description: EnvironmentDescription, levers: Collection[str]) -> str:
        if COMMAND_LEVERS.issuperset(levers):
            return f"add commands for these actions under `levers` in {description.path}, or choose another fault"
        keys = [key for name in CONDITION_NAMES if name in levers and (key := required_setting(name))]
        keys += ["`network: isolated`"] if "shape" in levers else ["`membership`"] if "leave" in levers else []
        with_keys = f" with {' and '.join(keys)}" if keys else ""
        return (
            f"attached environments do not support this: choose another fault, or an environment of kind `process`{with_keys}"
        )


KIND: Final = AttachedKind()
