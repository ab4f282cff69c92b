"""The interfaces for one-off actions, which a fault injection applies to a member once and undoes once.

By contrast, a condition handler keeps a state, such as a resource limit, in force continuously. An action keeps no state apart
from the files in its state directory, so another process can undo it.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from meshkit_chaos.environments.actions.process_table import ProcessTable
from meshkit_chaos.environments.commands.subprocess import CommandResult
from meshkit_chaos.environments.network.isolated.client import Streams
from meshkit_chaos.environments.state import MemberSpec
from meshkit_chaos.faults.conditions import Figure
from meshkit_chaos.scenario.environment.model import EnvironmentDescription
from meshkit_chaos.slo import Check, CheckResult, Duration


class MemberAccess(Protocol):
    """The operations that a fault's action needs from an environment: checking a member, and running allowed commands."""

    async def check(self, member: str, check: Check, timeout: Duration) -> CheckResult:  # noqa: ASYNC109  # part of the check
        """Run an HTTP, TCP or command check against a member, and return whether it passed within the timeout."""
        ...

    async def run_member_command(
        self, member: str, argv: tuple[str, ...], *, what: str, within: Duration, undoes: bool
    ) -> CommandResult:
        """Run an allowed command for a member. ``undoes`` marks a command that reverts a fault.

        Raises EnvironmentProblem if the command cannot be run or times out.
        """
        ...


class LocalMemberAccess(MemberAccess, Protocol):
    """The operations that a fault's action can use on members that this tool started, including connect and restart."""

    async def connect(self, host: str, port: int) -> Streams:
        """Open a TCP connection to a member's address, in whichever network it is. Raises OSError."""
        ...

    async def restart(self, member: str) -> None:
        """Restart a member as a service manager would, without waiting for it to become ready."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class ActionContext:
    """Everything that a one-off fault action, such as killing a child process, needs to act on one member.

    ``notes`` is a state directory for this injection alone. ``frozen`` is true if the member is paused.
    """

    spec: MemberSpec
    notes: Path
    processes: ProcessTable
    description: EnvironmentDescription
    access: MemberAccess
    frozen: bool = False


class ActionHandler[Context](Protocol):
    """The interface for applying, undoing and measuring one kind of one-off fault action on a member.

    ``condition`` holds the action's parameters. Every method may be called twice, or after a call that was interrupted by a
    kill. Methods raise EnvironmentProblem.
    """

    async def validate(self, context: ActionContext, condition: Context) -> None:
        """Raise EnvironmentProblem if the fault action is impossible on the member, or its effect could not be verified.

        This is called before anything is changed.
        """
        ...

    async def do(self, context: ActionContext, condition: Context) -> None:
        """Apply the fault action that ``condition`` describes to the member, and return once it is complete."""
        ...

    async def undo(self, context: ActionContext, condition: Context) -> None:
        """Undo the fault action on the member, even if it was only partly applied, and return once nothing of it remains."""
        ...

    async def measure(self, context: ActionContext, condition: Context, *, undone: bool) -> Mapping[Figure, float] | None:
        """Return measurements of the fault action's current effect on the member, or None if it has no effect.

        ``undone`` means that the action was undone, so no effect is expected.
        """
        ...
