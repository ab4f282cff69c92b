"""Conditions, such as resource limits, for members that are local processes: one handler each, and their tracking."""

from meshkit_chaos.environments.kinds.process.conditions.holder import Held, Holder
from meshkit_chaos.environments.kinds.process.conditions.in_force import MemberConditions
from meshkit_chaos.environments.kinds.process.conditions.needs import lacking_for
from meshkit_chaos.environments.kinds.process.conditions.table import lacking

__all__ = ["Held", "Holder", "MemberConditions", "lacking", "lacking_for"]
