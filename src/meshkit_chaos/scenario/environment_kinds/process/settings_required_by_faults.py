"""The environment settings that local processes need for each condition, such as a disk or a clock of their own."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from meshkit_chaos.faults import ConditionName
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription


@dataclass(frozen=True, slots=True, kw_only=True)
class ConditionRequirement:
    """The setting that an environment file needs before faults can apply one condition, such as a full disk.

    ``is_met`` tests an environment for the setting, and ``write`` is the YAML to suggest if it is missing.
    """

    is_met: Callable[[EnvironmentDescription], bool] = lambda _: True
    write: str = ""


_NEEDS_OWN_DISK: Final = ConditionRequirement(is_met=lambda description: description.disk > 0, write="`disk: 256mb`")
_REQUIREMENTS: Final[dict[ConditionName, ConditionRequirement]] = {
    "limit-descriptors": ConditionRequirement(),
    "replace-certificate": ConditionRequirement(
        is_met=lambda found: found.certificates is not None, write="`certificates: {port: …}`"
    ),
    "limit-cpu": ConditionRequirement(),
    "limit-memory": ConditionRequirement(),
    "fill-disk": _NEEDS_OWN_DISK,
    "limit-io": _NEEDS_OWN_DISK,
    "hit-process": ConditionRequirement(),
    "named-lever": ConditionRequirement(is_met=lambda description: bool(description.named_levers), write="`named_levers`"),
    "move-clock": ConditionRequirement(is_met=lambda description: bool(description.clock), write="`clock: wall`"),
    "discard-unsynced": _NEEDS_OWN_DISK,
    "damage-file": ConditionRequirement(),
}


def available_conditions(description: EnvironmentDescription) -> tuple[ConditionName, ...]:
    """Return the resource limits and other conditions, such as ``fill-disk``, that faults can apply to local processes.

    Some need a setting in the environment file, such as a separate disk for each member.
    """
    return tuple(name for name, requirement in _REQUIREMENTS.items() if requirement.is_met(description))


def required_setting(name: ConditionName) -> str:
    """Return the YAML that an environment file needs before faults can apply a condition, such as ``fill-disk``.

    This is for local processes. The result is empty if the condition needs no setting.
    """
    return _REQUIREMENTS[name].write if name in _REQUIREMENTS else "another `kind` of environment"
