"""Lasting fault conditions, such as resource limits, for members that are local processes: handlers and tracking."""

from meshkit_chaos.environments.kinds.process.impairments.handler import ConditionHandler, MemberContext
from meshkit_chaos.environments.kinds.process.impairments.lifecycle import MemberConditions
from meshkit_chaos.environments.kinds.process.impairments.registry import (
    condition_unavailable_reason,
    describe_unsupported_faults,
)

__all__ = [
    "ConditionHandler",
    "MemberConditions",
    "MemberContext",
    "condition_unavailable_reason",
    "describe_unsupported_faults",
]
