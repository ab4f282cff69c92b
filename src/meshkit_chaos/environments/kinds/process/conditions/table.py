"""The handler for each kind of condition. This module is imported only when it is needed."""

from __future__ import annotations

from typing import Final

from meshkit_chaos.environments.kinds.process.conditions.certificates import OtherCertificates
from meshkit_chaos.environments.kinds.process.conditions.clocks import OwnClocks
from meshkit_chaos.environments.kinds.process.conditions.descriptors import DescriptorLimits
from meshkit_chaos.environments.kinds.process.conditions.full_disk import FullDisks
from meshkit_chaos.environments.kinds.process.conditions.holder import Holder
from meshkit_chaos.environments.kinds.process.conditions.memory import MemoryLimits
from meshkit_chaos.environments.kinds.process.conditions.processor import CpuLimits
from meshkit_chaos.environments.kinds.process.conditions.slow_disk import SlowDisks
from meshkit_chaos.faults import ConditionName

HOLDERS: Final[dict[ConditionName, Holder]] = {
    "limit-descriptors": DescriptorLimits(),
    "replace-certificate": OtherCertificates(),
    "limit-cpu": CpuLimits(),
    "limit-memory": MemoryLimits(),
    "fill-disk": FullDisks(),
    "limit-io": SlowDisks(),
    "move-clock": OwnClocks(),
}


def lacking(name: ConditionName) -> str:
    """Return why this machine cannot impose a kind of condition, or an empty string if it can."""
    return HOLDERS[name].lacking() if name in HOLDERS else ""
