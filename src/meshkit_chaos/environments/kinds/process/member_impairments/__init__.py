"""Lasting fault conditions, such as resource limits, for members that are local processes: handlers and tracking."""

from meshkit_chaos.environments.kinds.process.member_impairments.apply_and_revert_lifecycle import MemberConditions
from meshkit_chaos.environments.kinds.process.member_impairments.handler_interface import ConditionHandler, MemberContext
from meshkit_chaos.environments.kinds.process.member_impairments.host_capability_check import (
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
