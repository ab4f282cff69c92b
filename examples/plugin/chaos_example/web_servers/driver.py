"""Start, observe and stop the web servers.

Every action is idempotent, and finds its process by the environment's marker. So the watchdog and ``recover`` can undo a fault
from another process.
"""

import asyncio
import contextlib
import os
import signal
import sys
from pathlib import Path
from subprocess import DEVNULL

import httpx2

from meshkit_chaos.faults import Kill, LeverCall, MemberState, Pause, Resume, Start
from meshkit_chaos.plan import Capabilities
from meshkit_chaos.plugins import environments
from meshkit_chaos.plugins.environments import EnvironmentDescription, EnvironmentState, MemberUp
from meshkit_chaos.slo import CheckResult, Duration

SERVER = str(Path(__file__).with_name("server.py"))


def find_processes(marker: str) -> dict[str, int]:
    """Return the pid of each running member of one environment."""
    found = {}
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            words = (process / "cmdline").read_text(errors="replace").split("\0")
            if len(words) > 3 and words[3].startswith(f"{marker}/"):
                found[words[3].removeprefix(f"{marker}/")] = int(process.name)
    return found


def is_stopped(pid: int) -> bool:
    with contextlib.suppress(OSError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] == "T"
    return False


async def kill(marker: str, member: str) -> None:
    while pid := find_processes(marker).get(member):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
        await asyncio.sleep(0.01)


async def kill_all(marker: str) -> tuple[str, ...]:
    """Kill every member, and return a description of whatever is left."""
    for member in find_processes(marker):
        await kill(marker, member)
    return tuple(f"{member} is still running" for member in find_processes(marker))


class WebServers:
    """Implements ``meshkit_chaos.environments.protocol.Environment``."""

    data_folder = ""
    same_boot = True

    def __init__(self, state: EnvironmentState, folder: Path) -> None:
        self.state, self.marker, self.secrets = state, state.marker, environments.Secrets.from_description(state.description)
        self._folder = folder
        self._names = self.capabilities().members
        self._greeting = state.description.settings["greeting"]
        self._client = httpx2.AsyncClient(trust_env=False)

    def capabilities(self) -> Capabilities:
        return environments.capabilities_of(self.state.description)

    def allow(self, commands: object) -> None:
        """Accept the commands that a scenario may run. This kind runs none."""

    async def deploy(self) -> tuple[MemberUp, ...]:
        environments.save_state(self._folder, self.state)
        for name in self._names:
            await self.pull(Start(name))
        return await self.members()

    async def members(self) -> tuple[MemberUp, ...]:
        return tuple(
            MemberUp(name=name, pid=pid, binary="", binary_digest="", configuration_digest="")
            for name, pid in sorted(find_processes(self.marker).items())
        )

    async def pull(self, call: LeverCall) -> None:
        if call.member not in self._names or not isinstance(call, Kill | Start | Pause | Resume):
            raise environments.EnvironmentProblem(f"these servers cannot run {call}")
        pid = find_processes(self.marker).get(call.member)
        match call:
            case Kill():
                await kill(self.marker, call.member)
            case Start() if pid is None:
                await self._start(call.member)
            case Pause() | Resume() if pid is not None:
                os.kill(pid, signal.SIGSTOP if isinstance(call, Pause) else signal.SIGCONT)

    async def _start(self, member: str) -> None:
        port_file = self._folder / f"{member}.port"
        port_file.unlink(missing_ok=True)
        command = [sys.executable, "-I", SERVER, f"{self.marker}/{member}", str(port_file), self._greeting]
        # The server must outlive this process, which may be the watchdog.
        starter = await asyncio.create_subprocess_exec("setsid", "--fork", *command, stdout=DEVNULL, stderr=DEVNULL)
        await starter.wait()
        for _ in range(1000):
            if port_file.exists() and port_file.read_text():
                return
            await asyncio.sleep(0.02)
        raise environments.EnvironmentProblem(f"{member} did not start")

    async def observe(self) -> dict[str, MemberState]:
        """Report what is really running, not what was requested."""
        pids = find_processes(self.marker)
        return {
            name: MemberState(up=name in pids, paused=name in pids and is_stopped(pids[name]), identity=str(pids.get(name, "")))
            for name in self._names
        }

    async def observe_each(self) -> dict[str, MemberState]:
        """Observe the members separately. A member that cannot be observed would get an EnvironmentProblem instead."""
        return await self.observe()

    async def holders(self, role: str) -> frozenset[str]:
        """Return the members that have a role. These servers have none."""
        return frozenset()

    async def quiesce(self) -> tuple[str, ...]:
        """Stop any action that a dead runner left in progress, and return those that remain. This kind leaves none."""
        return ()

    async def check(self, member: str, check: object, within: Duration) -> CheckResult:
        """Request the greeting. These servers answer nothing else, so every check is the same."""
        try:
            port = (self._folder / f"{member}.port").read_text()
            response = await self._client.get(f"http://127.0.0.1:{port}", timeout=within.seconds)
        except OSError, httpx2.HTTPError:
            return CheckResult(ok=False, detail="no response")
        return CheckResult(ok=response.text == self._greeting, detail=response.text)

    def scrape_targets(self) -> dict[str, str]:
        return {}

    def client(self) -> httpx2.AsyncClient:
        return self._client

    async def teardown(self) -> tuple[str, ...]:
        return await kill_all(self.marker)

    async def close(self) -> None:
        await self._client.aclose()


class WebServersDriver(environments.Driver):
    def prepare_deployment(self, request: environments.EnvironmentRequest) -> WebServers:
        state = EnvironmentState(
            id=request.id,
            marker=request.marker,
            owner=os.getuid(),
            boot=environments.boot_id(),
            data="",
            description=request.description,
            members=(),
        )
        return WebServers(state, request.folder)

    def open(self, state: EnvironmentState, folder: Path) -> WebServers:
        return WebServers(state, folder)

    async def sweep(self, description: EnvironmentDescription, *, marker: str, data: str) -> tuple[str, ...]:
        """Clean up by the marker alone, for a run whose saved state was lost."""
        return await kill_all(marker)


DRIVER = WebServersDriver()
