"""The processes inside a member's container, which a helper container in its process namespace lists and signals."""

import asyncio
import contextlib
import re
import signal
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import replace
from pathlib import PurePosixPath
from typing import Final

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.actions.process_table import ListedProcess
from meshkit_chaos.environments.commands.processes import MarkedProcess
from meshkit_chaos.environments.kinds.compose.engine.containers import ProjectContainers
from meshkit_chaos.environments.kinds.compose.helper_containers import HelperContainers

_ENTRY: Final = re.compile(
    r"^(?P<pid>\d+) \((?P<name>.*)\) (?P<state>\S) (?P<parent>\d+)(?: \S+){17} (?P<started>\d+) .*\n(?P<arguments>.*)",
    re.MULTILINE,
)
_EXIT_POLLS: Final = 20
_POLL_INTERVAL_S: Final = 0.1


class ContainerProcessTable:
    """The processes of one member's container. Health checks and other ``docker exec`` commands are not among them."""

    def __init__(
        self, member: str, containers: ProjectContainers, helpers: HelperContainers, stop: Callable[[str], Awaitable[None]]
    ) -> None:
        self._member, self._containers, self._helpers, self._stop = member, containers, helpers, stop
        self._helper = ""
        self._turn = asyncio.Lock()
        self.stopped_at: list[int] = []
        """When a revert stopped the whole container."""
        self._ended: set[str] = set()
        """The killed processes. Their helper may be dying with the container, so a check would delay the hold."""
        self._seen_by: dict[str, str] = {}
        """The helper that listed each process."""

    async def wait_until_idle(self) -> None:
        async with self._turn:
            pass

    async def running(self) -> list[ListedProcess]:
        """Return the container's processes, with their command lines from the Engine, which knows only the host's pids."""
        found, lines = await self._list(), {}
        with contextlib.suppress(EnvironmentProblem):  # the container may have exited
            path = (await self._containers.require(self._member)).path
            top = await self._containers.engine.get(f"{path}/top", ps_args="-eww -o pid,args") or {}
            lines = {_without_separators(line): line for _, line in top.get("Processes") or ()}
        return [_with_command_line(one, lines.get(_without_separators(one.command_line), "")) for one in found]

    async def still_alive(self, targets: Iterable[MarkedProcess]) -> list[MarkedProcess]:
        wanted = {process.identity for process in targets} - self._ended
        if wanted and (container := await self._containers.find(self._member)) is not None:
            helper = self._helpers.name_for(container)
            wanted = {one for one in wanted if self._seen_by.get(one, helper) == helper}
        return [one.process for one in await self._list() if one.process.identity in wanted] if wanted else []

    async def send(self, targets: Iterable[MarkedProcess], signum: signal.Signals) -> None:
        targets = tuple(targets)
        if commands := [f"send {signum.name.removeprefix('SIG')} {one.pid} {one.started}" for one in targets]:
            await self._run(" && ".join(commands))
        if signum == signal.SIGKILL:
            self._ended.update(one.identity for one in targets)

    async def end_member(self) -> None:
        """Stop the container as ``docker stop`` would, because its other processes were no target."""
        self.stopped_at.append(SystemClock().monotonic_ns())
        await self._stop(self._member)

    async def remove_helper(self) -> None:
        async with self._turn:
            if (container := await self._containers.find(self._member)) is not None:
                for name in {self._helper, self._helpers.name_for(container)} - {""}:
                    await self._containers.engine.remove_container(name)
            self._helper = ""

    async def _list(self) -> list[ListedProcess]:
        """Return the main process and its living descendants."""
        found = [
            ListedProcess(
                process=MarkedProcess(
                    pid=int(entry["pid"]), started=int(entry["started"]), state=entry["state"], member=self._member
                ),
                parent=int(entry["parent"]),
                names=(entry["name"],),
                command_line=entry["arguments"],
            )
            for entry in _ENTRY.finditer(await self._run("show"))
        ]
        self._seen_by |= {one.process.identity: self._helper for one in found if self._helper}
        family = [one for one in found if one.process.pid == 1]
        for parent in family:  # the list grows during iteration
            family += [one for one in found if one.parent == parent.process.pid]
        return [one for one in family if one.process.alive]

    async def _run(self, line: str) -> str:
        """Run a command in the helper container, starting it if needed. Return no output if the member is down."""
        async with self._turn:
            container = await self._containers.find(self._member)
            if container is None or not container.up:
                return ""
            if mode := container.facts["HostConfig"]["PidMode"]:
                raise EnvironmentProblem(describe_shared_processes(self._member, mode))
            try:
                if self._helper != (name := self._helpers.name_for(container)):
                    await self._helpers.start(name, pid=f"container:{container.id}")
                    self._helper = name
                return await self._helpers.run(name, line)
            except EnvironmentProblem:
                self._helper = ""
                for _ in range(_EXIT_POLLS):  # the helper dies with its member, before the Engine reports the member's exit
                    now = await self._containers.find(self._member)
                    if now is None or not now.up or now.identity != container.identity:
                        return ""
                    await asyncio.sleep(_POLL_INTERVAL_S)
                raise


def describe_shared_processes(member: str, mode: str) -> str:
    return f"faults on a single process are not possible on {member}, because it shares its processes (pid: {mode})"


def _without_separators(command_line: str) -> str:
    return re.sub(r"[^A-Za-z0-9]", "", command_line)


def _with_command_line(process: ListedProcess, line: str) -> ListedProcess:
    return (
        replace(process, command_line=line, names=(*process.names, PurePosixPath(line.split(maxsplit=1)[0]).name))
        if line
        else process
    )
