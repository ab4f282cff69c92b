"""The capabilities of a local process environment, and the settings that each condition needs."""

from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Final

from meshkit_chaos.faults import CONDITION_NAMES, ConditionName, LeverName, LinkPolicy, beyond_netem
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.kind import LIFECYCLE_LEVERS, LINK_LEVERS, MEMBERSHIP_LEVERS, EnvironmentKind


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
    "proxy-fault": ConditionRequirement(is_met=lambda description: bool(description.proxies), write="`proxies`"),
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


class ProcessKind(EnvironmentKind):
    """The capabilities of an environment of local processes.

    Signals always work, but most other actions on members must be enabled in the environment file.
    """

    restarts_unready = True
    runs_workloads = True

    def supported_levers(self, description: EnvironmentDescription) -> tuple[LeverName, ...]:
        """Return the actions (levers) that work on local processes. Network and membership actions must be configured."""
        links = LINK_LEVERS if description.network is not None else ()
        return (*LIFECYCLE_LEVERS, *links, *(MEMBERSHIP_LEVERS if description.membership is not None else ()))

    def supported_conditions(self, description: EnvironmentDescription) -> tuple[ConditionName, ...]:
        """Return the resource limits and other conditions, such as a full disk, that the environment file's settings allow."""
        return available_conditions(description)

    def has_proxies(self, description: EnvironmentDescription) -> bool:
        return True

    def version_keys(self, description: EnvironmentDescription) -> tuple[str, ...]:
        return ("binaries", "vars")

    def can_detect_restart(self, description: EnvironmentDescription) -> bool:
        """Return True, because the tool can always see that a member's local process was replaced."""
        return True

    def unsupported_policy_reason(self, description: EnvironmentDescription, policy: LinkPolicy) -> str:
        """Return why the netem backend, if it is in use, cannot apply a network fault's packet rules, or an empty string."""
        by_kernel = description.network is not None and description.network.backend == "netem"
        return (beyond_netem(policy) or "") if by_kernel else ""

    def missing_levers_hint(self, description: EnvironmentDescription, levers: Collection[str]) -> str:
        """Return which setting to add to the environment file, for a fault that needs unsupported actions (``levers``)."""
        if missing_keys := [required_setting(name) for name in CONDITION_NAMES if name in levers]:
            return f"add {' and '.join(missing_keys)} to {description.path}"
        if "shape" in levers:
            return f"add `network: isolated` to {description.path}"
        return f"add `membership` to {description.path}, to define how members leave and join"


KIND: Final = ProcessKind()
