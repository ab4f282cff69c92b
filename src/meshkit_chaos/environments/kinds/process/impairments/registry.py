"""The handler for each kind of condition, and the check of whether this machine supports it."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from meshkit_chaos.environments.kinds.process.disk import disks_unavailable_reason
from meshkit_chaos.environments.kinds.process.impairments.certificates import CertificateHandler
from meshkit_chaos.environments.kinds.process.impairments.clock_shift import ClockShiftHandler
from meshkit_chaos.environments.kinds.process.impairments.connections import disconnect_unavailable_reason
from meshkit_chaos.environments.kinds.process.impairments.descriptor_limit import DescriptorLimitHandler
from meshkit_chaos.environments.kinds.process.impairments.full_disk import FullDiskHandler
from meshkit_chaos.environments.kinds.process.impairments.handler import ConditionHandler
from meshkit_chaos.environments.kinds.process.impairments.limits import CpuLimitHandler, MemoryLimitHandler
from meshkit_chaos.environments.kinds.process.impairments.slow_disk import SlowDiskHandler
from meshkit_chaos.environments.kinds.process.users import has_capability, members_with_other_user
from meshkit_chaos.faults import CATALOGUE, CONDITION_NAMES, ConditionName
from meshkit_chaos.plan import InjectNode, Plan
from meshkit_chaos.scenario.model import Target

CONDITION_HANDLERS: Final[dict[ConditionName, ConditionHandler]] = {
    "limit-descriptors": DescriptorLimitHandler(),
    "replace-certificate": CertificateHandler(),
    "limit-cpu": CpuLimitHandler(),
    "limit-memory": MemoryLimitHandler(),
    "fill-disk": FullDiskHandler(),
    "limit-io": SlowDiskHandler(),
    "move-clock": ClockShiftHandler(),
}


def condition_unavailable_reason(name: ConditionName) -> str:
    """Return why this machine cannot impose a kind of lasting fault, such as ``limit-cpu``, or "" if it can."""
    if name == "discard-unsynced":
        return disks_unavailable_reason()
    return CONDITION_HANDLERS[name].unavailable_reason() if name in CONDITION_HANDLERS else ""


_CAP_SYS_RESOURCE: Final = 24


def describe_unsupported_faults(plan: Plan) -> Iterator[str]:
    """Yield a message with the reason for each fault of a plan that this machine cannot inject into local processes."""
    from meshkit_chaos.environments.kinds.process.clocks.compatibility import find_unchangeable_clocks  # noqa: PLC0415  # the watchdog never needs it

    if plan.environment.disk and (reason := condition_unavailable_reason("fill-disk")):
        yield f"separate disks for members (`disk`) are not possible on this machine: {reason}"
    for node in plan.nodes:
        if isinstance(node, InjectNode) and "move-clock" in CATALOGUE[node.step.fault].pulls:
            yield from find_unchangeable_clocks(plan.environment, node.step.target.names)
        if isinstance(node, InjectNode) and "limit-descriptors" in CATALOGUE[node.step.fault].pulls:
            yield from _check_other_user_limits(plan, node.step.target)
    reconnecting = [
        node for node in plan.nodes if isinstance(node, InjectNode) and node.step.parameters.get("reconnect") is True
    ]
    if reconnecting and (reason := disconnect_unavailable_reason()):
        yield f"`reconnect: true` is not possible on this machine: {reason}"
    for kind in dict.fromkeys(node.step.fault for node in plan.nodes if isinstance(node, InjectNode)):
        for name in CONDITION_NAMES:
            if name in CATALOGUE[kind].pulls and (reason := condition_unavailable_reason(name)):
                yield f"the fault {kind} is not possible on this machine: {reason}"


def _check_other_user_limits(plan: Plan, target: Target) -> Iterator[str]:
    """Yield a message if the open file limit of a fault's targets cannot be changed, because they run as another user.

    Changing another user's limits needs the capability CAP_SYS_RESOURCE.
    """
    if has_capability(_CAP_SYS_RESOURCE):
        return
    members = target.names or plan.capabilities.members
    affected = members_with_other_user(plan.environment) & {*(members if target.dependency is None else (target.dependency,))}
    if affected:
        names = ", ".join(sorted(affected))
        yield f"the limits of {names} cannot be changed, because they run as another user and root lacks CAP_SYS_RESOURCE here"
