"""What is done to a member once and undone once, layer by layer, where a holder keeps something in force.

It remembers nothing but what it writes into its notes: another process may undo it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol, TypeVar

from meshkit_chaos.environments.commands import Ended
from meshkit_chaos.environments.processes import MarkedProcess
from meshkit_chaos.environments.state import MemberSpec
from meshkit_chaos.faults.figures import Figure
from meshkit_chaos.network.lab import Streams
from meshkit_chaos.scenario.environment import EnvironmentDescription
from meshkit_chaos.slo import Check, CheckResult, Duration

C_contra = TypeVar("C_contra", contravariant=True)


class Hands(Protocol):
    """How an environment reaches a member, and runs what its operator allowed."""

    async def check(self, member: str, check: Check, timeout: Duration) -> CheckResult:  # noqa: ASYNC109  # part of the check
        ...

    async def operate(self, member: str, argv: tuple[str, ...], *, what: str, within: Duration, undoes: bool) -> Ended:
        """Raises EnvironmentProblem where it cannot be run, or does not end."""
        ...


class NearHands(Hands, Protocol):
    """Of an environment that started its members itself."""

    async def connect(self, host: str, port: int) -> Streams:
        """To an address of the mesh, wherever that is. Raises OSError."""
        ...

    async def restart(self, member: str) -> None:
        """As a service manager does it. Whether it is ready again, nobody waits for."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberLayer:
    """One member, and one layer on it. ``notes``: a folder of this layer alone. ``running``: the member's processes now."""

    spec: MemberSpec
    notes: Path
    running: Callable[[], tuple[MarkedProcess, ...]]
    description: EnvironmentDescription
    hands: Hands
    frozen: bool = False


class Acting(Protocol[C_contra]):
    """Every method may be called twice, or after one that was broken off by a kill. They raise EnvironmentProblem."""

    async def refuse(self, place: MemberLayer, condition: C_contra) -> None:
        """Raise where it cannot be done, or could not be seen: nothing was written or done yet."""
        ...

    async def do(self, place: MemberLayer, condition: C_contra) -> None:
        """Return once it is done."""
        ...

    async def undo(self, place: MemberLayer, condition: C_contra) -> None:
        """Return once nothing of it is left, whatever of it was done."""
        ...

    async def look(self, place: MemberLayer, condition: C_contra, *, undone: bool) -> Mapping[Figure, float] | None:
        """What is truly there of it, in figures; None where nothing is. ``undone``: it should be nothing."""
        ...
