"""What brings one kind of condition about on local processes. It remembers nothing: another process may undo it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from meshkit_chaos.environments.acts.act import NearHands
from meshkit_chaos.environments.processes import MarkedProcess
from meshkit_chaos.environments.state import MemberSpec
from meshkit_chaos.faults import Condition
from meshkit_chaos.faults.figures import Figure
from meshkit_chaos.scenario.environment import EnvironmentDescription


@dataclass(frozen=True, slots=True, kw_only=True)
class Held:
    """One member as a holder sees it: ``processes`` are those that run now, its main one first.

    ``notes``: a folder of this member and this kind alone, there from the first condition until the environment is taken down.
    ``starting``: it was launched and is not ready yet, so what it uses now is not what it needs.
    """

    spec: MemberSpec
    marker: str
    notes: Path
    processes: tuple[MarkedProcess, ...]
    description: EnvironmentDescription
    hands: NearHands
    starting: bool = False


class Holder(Protocol):
    """Every method may be called twice, or after one that was broken off by a kill. They raise EnvironmentProblem."""

    def lacking(self) -> str:
        """Why this machine cannot do it, with what would help; empty where it can. Leaves no trace."""
        ...

    def variables(self, member: Held) -> Mapping[str, str]:
        """What the member's process environment needs from its first start on, so that it can be imposed later.

        Asked before each start, with no ``processes``. What it points to may be made in ``notes``.
        """
        ...

    async def apply(self, member: Held, conditions: Sequence[Condition]) -> None:
        """Make exactly these hold, the strictest of them; with none the member is as it was before the first.

        Called again whenever the member was launched meanwhile, and once more when it is ready.
        """
        ...

    async def look(self, member: Held) -> Mapping[Figure, float] | None:
        """What is truly in force, in figures that were measured; None where nothing is."""
        ...

    def end(self, member: Held) -> Sequence[str]:
        """The environment is taken down, its processes have ended. Remove what lies outside its folder; say what is left."""
        ...
