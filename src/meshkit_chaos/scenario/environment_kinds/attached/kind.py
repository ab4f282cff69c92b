"""The capabilities of an attached environment, as determined from its file."""

from collections.abc import Collection
from typing import Final

from meshkit_chaos.faults import CONDITION_NAMES, ConditionName, LeverName
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.kind import LIFECYCLE_LEVERS, EnvironmentKind
from meshkit_chaos.scenario.environment_kinds.process.kind import required_setting
from meshkit_chaos.scenario.templates import MEMBER_TEMPLATES

COMMAND_LEVERS: Final[frozenset[LeverName]] = frozenset(LIFECYCLE_LEVERS)
"""The actions that an attached environment can define with commands, under its ``levers`` key."""


class AttachedKind(EnvironmentKind):
    """The capabilities of an environment that is already running: the actions for which the user wrote commands."""

    remote = True
    runs_workloads = True
    outlives_boots = True
    look_every_s = 2.0

    def deploys_system(self, description: EnvironmentDescription) -> bool:
        """Return False, because the tool attaches to a running system, and neither deploys it nor tears it down."""
        return False

    def supported_levers(self, description: EnvironmentDescription) -> tuple[LeverName, ...]:
        """Return the actions (levers), such as kill or pause, for which the environment has commands."""
        return tuple(description.levers)

    def supported_conditions(self, description: EnvironmentDescription) -> tuple[ConditionName, ...]:
        """Return the lasting changes (conditions) that faults can apply to members: only user-defined actions, if any."""
        return ("named-lever",) if description.named_levers else ()

    def can_detect_restart(self, description: EnvironmentDescription) -> bool:
        """Return whether the environment has an ``identity`` command, which shows that a member's process was replaced."""
        return description.observe is not None and bool(description.observe.identity)

    def supports_drain(self, description: EnvironmentDescription) -> bool:
        """Return True: faults may drain a member before stopping it, because the user's ``stop`` command does the draining."""
        return True

    def member_templates(self, description: EnvironmentDescription) -> tuple[str, ...]:
        """Return the ``${member.…}`` templates that have a value for every member of an already running system.

        ``member.dir`` never has one, and ``member.host`` only if all members have a host.
        """
        hidden = {"member.dir"} if all(member.host for member in description.members) else {"member.dir", "member.host"}
        return tuple(name for name in MEMBER_TEMPLATES if name not in hidden)

    def missing_levers_hint(self, description: EnvironmentDescription, levers: Collection[str]) -> str:
        """Return advice for a fault that needs actions (``levers``) which this already running system does not support."""
        if COMMAND_LEVERS.issuperset(levers):
            return f"add commands for these actions under `levers` in {description.path}, or choose another fault"
        keys = [key for name in CONDITION_NAMES if name in levers and (key := required_setting(name))]
        keys += ["`network: isolated`"] if "shape" in levers else ["`membership`"] if "leave" in levers else []
        with_keys = f" with {' and '.join(keys)}" if keys else ""
        return (
            f"attached environments do not support this: choose another fault, or an environment of kind `process`{with_keys}"
        )


KIND: Final = AttachedKind()
