"""The capabilities of a local process environment, as determined from its file."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from meshkit_chaos.faults import CONDITION_NAMES, ConditionName, LeverName, LinkPolicy, beyond_netem
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.environment_kinds.kind import LIFECYCLE_LEVERS, LINK_LEVERS, MEMBERSHIP_LEVERS, EnvironmentKind
from meshkit_chaos.scenario.environment_kinds.process.settings_required_by_faults import available_conditions, required_setting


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
