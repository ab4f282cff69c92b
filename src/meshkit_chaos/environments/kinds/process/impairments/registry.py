"""The handler for each kind of condition, and the check of whether this machine supports it."""

from typing import Final

from meshkit_chaos.environments.kinds.process.disk import disks_unavailable_reason
from meshkit_chaos.environments.kinds.process.impairments.certificates import CertificateHandler
from meshkit_chaos.environments.kinds.process.impairments.clock_shift import ClockShiftHandler
from meshkit_chaos.environments.kinds.process.impairments.descriptor_limit import DescriptorLimitHandler
from meshkit_chaos.environments.kinds.process.impairments.full_disk import FullDiskHandler
from meshkit_chaos.environments.kinds.process.impairments.handler import ConditionHandler
from meshkit_chaos.environments.kinds.process.impairments.limits import CpuLimitHandler, MemoryLimitHandler
from meshkit_chaos.environments.kinds.process.impairments.slow_disk import SlowDiskHandler
from meshkit_chaos.faults import ConditionName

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
