"""List, signal and gracefully stop the processes of an environment's members.

Processes are found by their marker, whichever program started them. A member that is running but cannot be inspected raises
EnvironmentProblem.
"""

import asyncio
import contextlib
import signal
import subprocess
import threading
import time
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import msgspec

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.environments.commands import processes as process_lookup_by_marker
from meshkit_chaos.environments.commands.processes import MarkedProcess, is_exiting, signal_took_effect
from meshkit_chaos.environments.kinds.process.exits import ExitCodes
from meshkit_chaos.environments.kinds.process.launcher import LaunchRecords
from meshkit_chaos.environments.kinds.process.shared_memory import SharedMemoryTracker
from meshkit_chaos.environments.secrets.resolution import Secrets
from meshkit_chaos.environments.state import MemberSpec
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.json_codec import decode, encode

# Stop members gracefully: send SIGTERM to the main process, as a service manager does, and wait for all processes.
#
# The main process is responsible for stopping its workers. Only processes that outlive it, such as the children of a shell that
# does not forward signals, get their own SIGTERM.

_POLL_INTERVAL_S: Final = 0.005
_TEARDOWN_POLL_INTERVAL_S: Final = 0.02
_GENERATIONS: Final = 3
_ORPHAN_GRACE_SHARE: Final = 0.25
"""The share of a member's timeout in which processes that outlive the main one may exit without a signal."""
ListProcesses = Callable[[], Awaitable[tuple[MarkedProcess, ...]]]


async def stop_gracefully(member: str, list_processes: ListProcesses, *, within: Duration) -> None:
    """Stop a member with SIGTERM, and return once none of its processes run.

    ``list_processes`` returns them oldest first. This never kills: it raises EnvironmentProblem on timeout.
    """
    try:
        async with asyncio.timeout(within.seconds):
            await _terminate_main_process(list_processes)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(within.seconds * _ORPHAN_GRACE_SHARE):
                    await _wait_for_exit(list_processes)
            await _terminate_remaining(list_processes)
    except TimeoutError:
        raise EnvironmentProblem(
            f"member {member} did not exit within {within} of SIGTERM to its main process",
            hint="increase `stop_within`, or use the `kill` fault; if a shell script starts the program, use `exec`, because "
            "a shell does not forward signals",
        ) from None


async def _terminate_main_process(list_processes: ListProcesses) -> None:
    """Send SIGTERM to a member's main process and wait for it to exit."""
    if running := await list_processes():
        main = running[0]
        process_lookup_by_marker.signal_process(main, signal.SIGTERM)
        await _wait_for_exit(list_processes, only=main.identity)


async def _terminate_remaining(list_processes: ListProcesses) -> None:
    """Send SIGTERM once to each remaining process, including new ones, until none is left."""
    signalled: set[str] = set()
    while remaining := await list_processes():
        for process in remaining:
            if process.identity not in signalled:
                process_lookup_by_marker.signal_process(process, signal.SIGTERM)
        signalled |= {process.identity for process in remaining}
        await asyncio.sleep(_POLL_INTERVAL_S)


async def _wait_for_exit(list_processes: ListProcesses, *, only: str = "") -> None:
    """Wait until all processes have exited, or ``only`` the one with that identity."""
    while any(only in ("", process.identity) for process in await list_processes()):  # noqa: ASYNC110  # there is no event to wait for
        await asyncio.sleep(_POLL_INTERVAL_S)


def terminate_top_down(running: Callable[[], Sequence[MarkedProcess]], *, within_s: float) -> None:
    """Stop processes with SIGTERM, parents first, so that a server under a supervisor can clean up too.

    Each process is signalled once its parent is gone, and killed if it still runs ``within_s`` later. The caller kills what is
    left. This blocks the thread, so that a second Ctrl-C cannot cut a teardown short.
    """
    clock, grace_ns = SystemClock(), round(within_s * 1e9)
    deadline = clock.monotonic_ns() + _GENERATIONS * grace_ns
    signalled_at: dict[str, int] = {}
    while (found := running()) and (now := clock.monotonic_ns()) < deadline:
        pids = {process.pid for process in found}
        for process in found:
            if process.identity not in signalled_at and process_lookup_by_marker.parent_pid(process.pid) not in pids:
                signalled_at[process.identity] = now
                process_lookup_by_marker.signal_process(process, signal.SIGTERM)
            elif now - signalled_at.get(process.identity, now) >= grace_ns:
                process_lookup_by_marker.signal_process(process, signal.SIGKILL)
            if process.stopped:
                process_lookup_by_marker.signal_process(process, signal.SIGCONT)
        time.sleep(_TEARDOWN_POLL_INTERVAL_S)


_SIGNAL_TIMEOUT_S: Final = 2.0
_EXIT_TIMEOUT_S: Final = 30
_VISIBILITY_POLL_S: Final = 0.025
_MAX_VISIBILITY_POLLS: Final = 40
_TEARDOWN_GRACE_S: Final = 1.0
"""How long members get to exit by themselves at teardown, and release resources outside the data directory."""


class MemberProcesses:
    """The processes of an environment's members, with operations to list, signal and stop them.

    ``specs`` holds the members by name. ``spawned`` holds the newest child process of each member that this process started.
    """

    def __init__(self, *, marker: str, data: str, secrets: Secrets) -> None:
        self.specs: Mapping[str, MemberSpec] = {}
        self.spawned: dict[str, subprocess.Popen[bytes]] = {}
        self.spawned_at: dict[str, int] = {}
        self.launches, self.shared_memory = LaunchRecords(Path(data)), SharedMemoryTracker(Path(data))
        self._marker, self._data, self._secrets = marker, data, secrets
        self._scanning, self._exit_codes = threading.Lock(), ExitCodes()
        self._children: dict[int, subprocess.Popen[bytes]] = {}
        self._known: dict[str, MarkedProcess] = {}
        """The running and the exiting processes, by identity. A scan cannot find the exiting ones."""

    def add(self, child: subprocess.Popen[bytes], *, member: str = "") -> None:
        """Track a child process that we started, for a member or, without ``member``, as a shared service."""
        self._children[child.pid] = child
        if member:
            self.spawned[member], self.spawned_at[member] = child, SystemClock().monotonic_ns()
            with self._scanning:
                self._exit_codes.follow(member, child.pid, child)
            self.launches.record(member, self._launch_argv(self.specs[member]), pid=child.pid)

    async def finish_launch(self, members: Iterable[str]) -> None:
        """Record that the current processes of these newly started members belong to their latest launch.

        A daemon may have moved to a new Unix session while it started.
        """
        running = await self.scan()
        for member in members:
            self.launches.add_sessions(member, running.get(member, ()))

    def running(self) -> dict[str, tuple[MarkedProcess, ...]]:
        """Return each member's live processes, with the main process first. On an event loop, use ``scan``."""
        with self._scanning:
            for child in tuple(self._children.values()):
                child.poll()
            found: dict[str, tuple[MarkedProcess, ...]] = {}
            for process in process_lookup_by_marker.find_marked(self._marker):
                found[process.member] = (*found.get(process.member, ()), process)
            for member in found.keys() & self.specs.keys() if self.spawned else ():
                main = found[member][0].pid
                self._exit_codes.follow(member, main, self._children.get(main))
            live = {process.identity: process for processes in found.values() for process in processes}
            self._known = live | {key: one for key, one in self._known.items() if key not in live and is_exiting(one)}
        return found

    async def scan(self) -> dict[str, tuple[MarkedProcess, ...]]:
        """Return each member's live processes, without holding up the workloads and the sampling."""
        return await asyncio.to_thread(self.running)

    async def of_member(self, member: str) -> tuple[MarkedProcess, ...]:
        return (await self.scan()).get(member, ())

    async def wait_for_exiting(self, member: str) -> None:
        """Wait until a member's exiting processes have released their ports and locks. Raises EnvironmentProblem."""
        now = asyncio.get_running_loop().time
        deadline = now() + _EXIT_TIMEOUT_S
        while exiting := [one for one in self._known.values() if one.member == member and is_exiting(one)]:
            if now() > deadline:
                raise EnvironmentProblem(
                    f"process {exiting[0].pid} of member {member} is still exiting after {_EXIT_TIMEOUT_S} s",
                    hint="check whether its disk responds",
                )
            await asyncio.sleep(0.002)

    async def last_exit_code(self, member: str) -> int | None:
        """Return the exit code of a member's latest main process that ended, if it is known. Raises EnvironmentProblem."""
        await self.wait_for_exiting(member)
        for _ in range(_MAX_VISIBILITY_POLLS):  # a daemon's code is known once init has reaped it
            running = {process.pid for process in await self.of_member(member)}
            if (code := self._exit_codes.last(member, running=running)) is not None:
                return code
            await asyncio.sleep(_VISIBILITY_POLL_S)
        return None

    async def has_exited(self, member: str) -> bool:
        """Return whether a member has no processes left.

        Our own child process is polled too, because the environment variable that identifies it is unreadable just after exec.
        """
        spawned = self.spawned.get(member)
        return (spawned is None or spawned.poll() is not None) and not await self.of_member(member)

    async def wait_until_visible(self, member: str) -> None:
        """Wait up to a second for a new process to be found by a scan, which works just after exec, or to exit."""
        for _ in range(_MAX_VISIBILITY_POLLS):
            if await self.of_member(member) or await self.has_exited(member):
                return
            await asyncio.sleep(_VISIBILITY_POLL_S)

    async def kill_together(self, members: Collection[str]) -> None:
        """Kill all processes of these members, so that none of them can react to the death of another."""

        def find() -> list[MarkedProcess]:
            running = self.running()
            found = [process for member in members for process in running.get(member, ())]
            self.shared_memory.record_mapped(process.pid for process in found)
            return sorted(found, key=lambda process: process is not running[process.member][0])

        found = await asyncio.to_thread(find)
        # Parents freeze first and die last, because a parent is notified when its child stops or exits.
        for process in found:
            process_lookup_by_marker.signal_process(process, signal.SIGSTOP)
        for process in reversed(found):
            process_lookup_by_marker.signal_process(process, signal.SIGKILL)

    async def signal(self, member: str, signum: signal.Signals) -> None:
        """Signal all processes of a member and wait until the signal has taken effect. Raises EnvironmentProblem."""
        if signum == signal.SIGKILL:
            await self.kill_together([member])
        waited = 0.0
        while True:
            found = await self.of_member(member)
            if signum == signal.SIGCONT:  # a SIGSTOP can still be pending, for example during disk I/O
                for process in reversed(found):  # `su` stops itself again if its child is still stopped
                    process_lookup_by_marker.signal_process(process, signum)
            pending = [process for process in found if not signal_took_effect(process, signum)]
            if not pending:
                if not found:
                    await self.require_inspectable([member])
                return
            for process in pending:
                process_lookup_by_marker.signal_process(process, signum)
            if waited > _SIGNAL_TIMEOUT_S:
                raise EnvironmentProblem(f"member {member} did not react to {signum.name} within {_SIGNAL_TIMEOUT_S} s")
            await asyncio.sleep(0.002)
            waited += 0.002

    async def stop(self, member: str, *, within: Duration) -> None:
        """Stop a member with SIGTERM and wait for it to exit. Raises EnvironmentProblem on timeout."""
        with contextlib.suppress(OSError):  # a rollback must work on a full disk
            signalled = [process.identity for process in await self.of_member(member)]
            self._stop_file(member).write_bytes(encode((SystemClock().monotonic_ns() + within.ns, signalled)))
        await stop_gracefully(member, partial(self.of_member, member), within=within)
        await self.require_inspectable([member])

    async def finish_stopping(self, member: str) -> None:
        """End a member that an earlier ``stop``, in any process, left exiting. It gets the rest of its time to exit."""
        try:
            deadline, signalled = decode(self._stop_file(member).read_bytes(), tuple[int, set[str]])
        except OSError, msgspec.DecodeError:
            return
        while any(process.identity in signalled for process in await self.of_member(member)):
            if SystemClock().monotonic_ns() >= deadline:
                await self.signal(member, signal.SIGKILL)
            await asyncio.sleep(_VISIBILITY_POLL_S)
        self._stop_file(member).unlink(missing_ok=True)

    def _stop_file(self, member: str) -> Path:
        return Path(self._data, f".{member}.stopping")

    async def end(self, member: str, *, within: Duration) -> None:
        """Stop a member with SIGTERM, and kill it if it does not exit in time."""
        with contextlib.suppress(EnvironmentProblem):
            await stop_gracefully(member, partial(self.of_member, member), within=within)
        await self.signal(member, signal.SIGKILL)

    async def require_inspectable(self, names: Collection[str]) -> None:
        """Raise EnvironmentProblem if one of these members is running but its process cannot be inspected.

        Such a member could be neither observed nor found again after the runner dies.
        """
        for process in await asyncio.to_thread(self._find_hidden, names) if names else ():
            raise EnvironmentProblem(
                f"member {process.member} is running (pid {process.pid}), but this user cannot inspect its process, so the "
                "tool can neither observe it nor find it for a rollback",
                hint="start it in the foreground, as a dumpable process (see PR_SET_DUMPABLE), without setuid or file "
                "capabilities",
            )

    def terminate_all(self) -> tuple[str, ...]:
        """Stop the members gracefully, kill all other processes of the environment, and describe anything that remains."""
        self.shared_memory.record_mapped(process.pid for process in self._list_member_processes())
        terminate_top_down(self._list_member_processes, within_s=_TEARDOWN_GRACE_S)
        survivors = process_lookup_by_marker.kill_all(self._marker, within_s=_SIGNAL_TIMEOUT_S)
        for child in self._children.values():
            with contextlib.suppress(subprocess.TimeoutExpired):
                child.wait(timeout=0.2)
        hidden = process_lookup_by_marker.kill_processes(self._find_hidden(self.specs), within_s=_SIGNAL_TIMEOUT_S)
        running = (f"process {process.pid} ({process.member}) is still running" for process in (*survivors, *hidden))
        return (*running, *self.shared_memory.remove_orphans())

    def release_children(self) -> None:
        """Stop tracking child processes, which may outlive this process, so that ``Popen`` does not warn about them."""
        for child in self._children.values():
            child.poll()
            child.returncode = child.returncode if child.returncode is not None else 0

    def _list_member_processes(self) -> list[MarkedProcess]:
        """Return the live processes of all members, without helpers such as the packet switch of the isolated network."""
        return [process for name, found in self.running().items() if name in self.specs for process in found]

    def _find_hidden(self, names: Iterable[str]) -> tuple[MarkedProcess, ...]:
        """Return the running processes of these members that cannot be inspected."""
        specs = {name: self.specs[name] for name in names if name in self.specs}
        if not specs:
            return ()
        children = {child.pid: name for name, child in tuple(self.spawned.items()) if name in specs and child.poll() is None}
        argvs = {name: self._launch_argv(spec) for name, spec in specs.items()}
        return process_lookup_by_marker.find_hidden(argvs, data=self._data, children=children)

    def _launch_argv(self, spec: MemberSpec) -> tuple[str, ...]:
        """Return the arguments that a member was started with, with secrets filled in if they are still available."""
        try:
            return tuple(self._secrets.reveal(text) for text in spec.argv)
        except EnvironmentProblem:
            return spec.argv
