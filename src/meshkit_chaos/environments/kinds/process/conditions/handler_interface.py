"""The interface for handlers that each impose one kind of condition on local processes.

A handler keeps no state in memory, so another process can revert the condition.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from meshkit_chaos.environments.actions.interface import LocalMemberAccess
from meshkit_chaos.environments.marked_processes import MarkedProcess
from meshkit_chaos.environments.state_directory import MemberSpec
from meshkit_chaos.faults import Condition
from meshkit_chaos.faults.measurement_names import Figure
from meshkit_chaos.scenario.environment import EnvironmentDescription


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberContext:
    """One member as a condition handler sees it.

    ``processes`` are its running processes, with the main one first. ``state_dir`` is a directory for this member and this kind
    of condition alone, which exists from the first condition until teardown. ``starting`` means that the member was launched
    but is not ready, so its current resource use is not representative.
    """

    spec: MemberSpec
    marker: str
    notes: Path
    processes: tuple[MarkedProcess, ...]
    description: EnvironmentDescription
    access: LocalMemberAccess
    starting: bool = False


class ConditionHandler(Protocol):
    """The implementation of one kind of condition, such as a CPU limit, for local processes.

    Every method may be called twice, or after a call that was interrupted by a kill. Methods raise EnvironmentProblem.
    """

    def unavailable_reason(self) -> str:
        """Return why this machine cannot impose the condition, with a remedy, or an empty string. Has no side effects."""
        ...

    def variables(self, member: MemberContext) -> Mapping[str, str]:
        """Return the environment variables that a member needs from its first start for the condition to work later.

        This is called before each start, with empty ``processes``. Files that the variables refer to may be created in
        ``state_dir``.
        """
        ...

    async def apply(self, member: MemberContext, conditions: Sequence[Condition]) -> None:
        """Enforce the strictest of these conditions on a member, or restore its original state if there are none.

        This is called again whenever the member is launched, and once more when it is ready.
        """
        ...

    async def measure(self, member: MemberContext) -> Mapping[Figure, float] | None:
        """Return measurements of the condition that is actually in force on a member, or None if there is none."""
        ...

    def end(self, member: MemberContext) -> Sequence[str]:
        """Remove resources outside the data directory at teardown, after the member has exited, and describe leftovers."""
        ...
