"""Lasting fault conditions, such as resource limits, for members that are local processes: handlers and tracking.

Each condition is written to the environment's data directory first, so that any process can remove it. A handler applies one
kind of condition, and measures what is really in force. The measurements, named in ``faults.conditions``, appear in
``MemberState``, where the fault checks them. Start with ``handler``.
"""

from meshkit_chaos.environments.kinds.process.impairments.handler import ConditionHandler, MemberContext
from meshkit_chaos.environments.kinds.process.impairments.lifecycle import MemberConditions
from meshkit_chaos.environments.kinds.process.impairments.registry import (
    condition_unavailable_reason,
)

__all__ = [
    "ConditionHandler",
    "MemberConditions",
    "MemberContext",
    "condition_unavailable_reason",
]
