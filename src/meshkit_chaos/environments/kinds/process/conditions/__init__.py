"""Lasting fault conditions, such as resource limits, for members that are local processes: handlers and tracking."""

from meshkit_chaos.environments.kinds.process.conditions.handler_interface import ConditionHandler, MemberContext
from meshkit_chaos.environments.kinds.process.conditions.handler_registry import condition_unavailable_reason
from meshkit_chaos.environments.kinds.process.conditions.host_support import describe_unsupported_faults
from meshkit_chaos.environments.kinds.process.conditions.member_conditions import MemberConditions

__all__ = [
    "ConditionHandler",
    "MemberConditions",
    "MemberContext",
    "condition_unavailable_reason",
    "describe_unsupported_faults",
]
