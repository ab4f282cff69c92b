"""Determine which members currently have a role, by running the role's check on all members at once."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from meshkit_chaos.environments.member_draining import RunCheck
from meshkit_chaos.errors import EnvironmentProblem
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.slo import Check, Duration


async def role_holders(
    role: str, description: EnvironmentDescription, *, check_member: RunCheck, timeout_of: Callable[[Check], Duration]
) -> frozenset[str]:
    """Return the members that pass the check of a role. Raises EnvironmentProblem if the role is unknown."""
    check = description.roles.get(role)
    if check is None:
        raise EnvironmentProblem(f"environment {description.name} has no role {role!r}")
    names = [member.name for member in description.members]
    results = await asyncio.gather(*(check_member(name, check, timeout_of(check)) for name in names))
    return frozenset(name for name, result in zip(names, results, strict=True) if result.ok)
