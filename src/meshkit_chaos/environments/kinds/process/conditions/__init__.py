"""Conditions that members can be put under where they are local processes: a module for each, and what keeps them in order."""

from meshkit_chaos.environments.kinds.process.conditions.holder import Held, Holder
from meshkit_chaos.environments.kinds.process.conditions.in_force import MemberConditions
from meshkit_chaos.environments.kinds.process.conditions.needs import lacking_for
from meshkit_chaos.environments.kinds.process.conditions.table import lacking

__all__ = ["Held", "Holder", "MemberConditions", "lacking", "lacking_for"]
