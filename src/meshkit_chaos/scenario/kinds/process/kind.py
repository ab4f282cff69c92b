"""The capabilities of a local process environment, as determined from its file."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from meshkit_chaos.faults import CONDITION_NAMES, ConditionName, LeverName, LinkPolicy, beyond_netem
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.scenario.kinds.kind import LIFECYCLE_LEVERS, LINK_LEVERS, MEMBERSHIP_LEVERS, EnvironmentKind
from meshkit_chaos.scenario.kinds.process.condition_requirements import available_conditions, required_setting


class ProcessKind(EnvironmentKind):
    """The kind for local processes. Signals always work, but most other actions must be enabled in the file."""

    restarts_unready = True

    def supported_levers(self, description: EnvironmentDescription) -> tuple[LeverName, ...]:
        links = LINK_LEVERS if description.network is not None else ()
        return (*LIFECYCLE_LEVERS, *links, *(MEMBERSHIP_LEVERS if description.membership is not None else ()))

    def supported_conditions(self, description: EnvironmentDescription) -> tuple[ConditionName, ...]:
        return available_conditions(description)

    def can_detect_restart(self, description: EnvironmentDescription) -> bool:
        return True

    def unsupported_policy_reason(self, description: EnvironmentDescription, policy: LinkPolicy) -> str:
        by_kernel = description.network is not None and description.network.backend == "netem"
        return (beyond_netem(policy) or "") if by_kernel else ""

    def missing_levers_hint(self, description: EnvironmentDescription, levers: Collection[str]) -> str:
        if missing_keys := [required_setting(name) for name in CONDITION_NAMES if name in levers]:
            return f"add {' and '.join(missing_keys)} to {description.path}"
        if "shape" in levers:
            return f"add `network: isolated` to {description.path}"
        return f"add `membership` to {description.path}, to define how members leave and join"


KIND: Final = ProcessKind()
