"""The processes of one member, as faults on a single process see them, and the implementation for this machine."""

import asyncio
import contextlib
import signal
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Protocol

from meshkit_chaos.environments.commands.processes import (
    MarkedProcess,
    parent_pid,
    read_argv,
    read_process_stat,
    signal_process,
)


@dataclass(frozen=True, slots=True, kw_only=True)
class ListedProcess:
    """A running process with its parent's pid. ``names`` are the names of its program, with the usual one first."""

    process: MarkedProcess
    parent: int | None
    names: tuple[str, ...]
    command_line: str


class ProcessTable(Protocol):
    """The processes of one member. Every method may raise EnvironmentProblem."""

    async def running(self) -> list[ListedProcess]:
        """Return the member's processes, with its main process first. The list is empty if the member is down."""
        ...

    async def still_alive(self, targets: Iterable[MarkedProcess]) -> list[MarkedProcess]:
        """Return those of the given processes that are alive, with their current state."""
        ...

    async def send(self, targets: Iterable[MarkedProcess], signum: signal.Signals) -> None:
        """Send a signal to those of the given processes that still exist."""
        ...

    async def end_member(self) -> None:
        """End all processes of the member, so that it can be started again."""
        ...


class LocalProcessTable:
    """The processes of a member on this machine, which ``find`` returns."""

    def __init__(self, find: Callable[[], tuple[MarkedProcess, ...]]) -> None:
        self._find = find

    async def running(self) -> list[ListedProcess]:
        return await asyncio.to_thread(lambda: [_describe(process) for process in self._find()])

    async def still_alive(self, targets: Iterable[MarkedProcess]) -> list[MarkedProcess]:
        """Read only the given processes, because scanning all processes is slow."""
        seen = ((process, read_process_stat(process.pid)) for process in targets)
        now = (replace(process, state=stat[0]) for process, stat in seen if stat is not None and stat[1] == process.started)
        return [process for process in now if process.alive]

    async def send(self, targets: Iterable[MarkedProcess], signum: signal.Signals) -> None:
        for process in targets:
            signal_process(process, signum)

    async def end_member(self) -> None:
        await self.send(await asyncio.to_thread(self._find), signal.SIGKILL)


def _describe(process: MarkedProcess) -> ListedProcess:
    """Read a process's details. It is known by ``argv[0]``, its executable, and ``comm``, which names scripts."""
    argv, folder = read_argv(process.pid), Path(f"/proc/{process.pid}")
    names = [Path(argv[0]).name if argv else "?"]
    with contextlib.suppress(OSError):
        names.append((folder / "exe").readlink().name.removesuffix(" (deleted)"))
    with contextlib.suppress(OSError):
        names.append((folder / "comm").read_text(encoding="utf-8", errors="replace").strip())
    return ListedProcess(process=process, parent=parent_pid(process.pid), names=tuple(names), command_line=" ".join(argv))
