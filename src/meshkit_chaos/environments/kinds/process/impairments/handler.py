"""The interface for handlers that each impose one kind of lasting fault, such as a CPU limit, on local processes.

A handler keeps no state in memory, so another process can revert the fault.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from meshkit_chaos.environments.actions.handler import LocalMemberAccess
from meshkit_chaos.environments.commands.processes import MarkedProcess
from meshkit_chaos.environments.state import MemberSpec
from meshkit_chaos.faults import Condition
from meshkit_chaos.faults.conditions import Figure
from meshkit_chaos.scenario.environment.model import EnvironmentDescription


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberContext:
    """What the handler of a lasting fault, such as a CPU limit or a clock shift, needs to know about one member.

    ``processes`` are its running processes, with the main one first. ``notes`` is a state directory for this member and this
    kind of fault alone, which exists from the first such fault until teardown. ``starting`` means that the member was launched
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
    """The interface for imposing one kind of lasting fault (a condition), such as a CPU limit, on local processes.

    Every method may be called twice, or after a call that was interrupted by a kill. Methods raise EnvironmentProblem.
    """

    def unavailable_reason(self) -> str:
        """Return why this machine cannot impose this kind of fault, such as a CPU limit, with a remedy.

        Returns an empty string if it can. Has no side effects.
        """
        ...

    def variables(self, member: MemberContext) -> Mapping[str, str]:
        """Return the environment variables that a member needs from its first start for this kind of fault to work later.

        An example is ``LD_PRELOAD`` for a clock shift. This is called before each start, with empty ``member.processes``. Files
        that the variables refer to may be created in the directory ``member.notes``.
        """
        ...

    async def apply(self, member: MemberContext, conditions: Sequence[Condition]) -> None:
        """Enforce the strictest of these faults, such as CPU limits, on a member, or restore it if there are none.

        This is called again whenever the member is launched, and once more when it is ready.
        """
        ...

    async def measure(self, member: MemberContext) -> Mapping[Figure, float] | None:
        """Measure this kind of fault, such as a CPU limit, on a member. Returns None if it is not in force."""
        ...

    def end(self, member: MemberContext) -> Sequence[str]:
        """Remove what this kind of fault created outside the data directory, such as cgroups, and describe what remains.

        This is called at teardown, after the member has exited.
        """
        ...
