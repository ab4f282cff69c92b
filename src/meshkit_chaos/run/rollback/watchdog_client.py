"""The runner's side of the watchdog: starts the process, sends it heartbeats, and detects its death."""

import asyncio
import contextlib
import os
import select
import subprocess
import sys
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.environments.commands.helper_timeouts import wait_for_exit, waiting_steps
from meshkit_chaos.environments.commands.processes import pidfd_open, read_process_stat

_READY_TIMEOUT_S: Final = 15.0
_EXIT_TIMEOUT_S: Final = 5.0
_HEARTBEAT_INTERVAL_S: Final = 1.0
LOG: Final = "watchdog.log"
COMMAND_PROCESS: Final = "MESHKIT_CHAOS_COMMAND_PROCESS"
"""The watchdog's environment variable that identifies the command that started the run, as ``PID@START``."""
_COMMAND: Final = (sys.executable, "-P", "-m", "meshkit_chaos.run.rollback.watchdog")
"""The watchdog's command line. ``-P`` keeps the current directory from shadowing a module."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FollowUpCommand:
    """A command that the watchdog runs after a complete rollback, with extra environment variables."""

    words: tuple[str, ...] = ()
    env: Mapping[str, str] = field(default_factory=dict)

    def unless_this_process_lives(self) -> FollowUpCommand:
        """Return a copy of this command that the watchdog runs only if the current process has died too."""
        stat = read_process_stat(os.getpid())
        assert stat is not None
        return FollowUpCommand(words=self.words, env={**self.env, COMMAND_PROCESS: f"{os.getpid()}@{stat[1]}"})


NO_FOLLOW_UP: Final = FollowUpCommand()


class Watchdog:
    """A handle to the watchdog process, which rolls back a run if the runner dies or hangs.

    The watchdog must be ready before the run deploys or injects anything.
    """

    def __init__(self, process: subprocess.Popen[bytes], log: Path) -> None:
        self._process = process
        self._log = log
        self._pidfd = pidfd_open(process.pid)
        assert process.stdin is not None
        self._heartbeats = process.stdin
        os.set_blocking(self._heartbeats.fileno(), False)
        self._next_heartbeat: asyncio.TimerHandle | None = None

    @classmethod
    def start(
        cls,
        run_folder: Path,
        *,
        lease_fds: tuple[int, ...] = (),
        follow_up: FollowUpCommand = NO_FOLLOW_UP,
    ) -> Watchdog:
        """Start the watchdog process and wait until it is ready. Raises CannotRun.

        ``lease_fds`` are the file descriptors of environment locks (leases) that it holds for as long as it lives.
        """
        stat = read_process_stat(os.getpid())
        assert stat is not None
        log = run_folder / LOG
        with log.open("wb") as errors:
            process = subprocess.Popen(
                [
                    *_COMMAND,
                    str(run_folder.absolute()),
                    str(os.getpid()),
                    str(stat[1]),
                    *map(str, lease_fds),
                    "--",
                    *follow_up.words,
                ],
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=errors,
                start_new_session=True,
                pass_fds=lease_fds,
                env={**os.environ, **follow_up.env},
            )
        assert process.stdout is not None
        with process.stdout as out:
            readable = any(select.select([out], [], [], step_s)[0] for step_s in waiting_steps(process.pid, _READY_TIMEOUT_S))
            if not readable or out.readline() != b"ready\n":
                process.kill()
                process.wait()
                assert process.stdin is not None
                process.stdin.close()
                raise CannotRun(f"the watchdog did not start; see {log}")
        return cls(process, log)

    @property
    def pid(self) -> int:
        return self._process.pid

    def send_heartbeats(self, loop: asyncio.AbstractEventLoop) -> None:
        """Send a heartbeat to the watchdog now, and periodically from the event loop until ``detach`` is called.

        The command that started the run renews its lease, so no heartbeat is sent while that command is stopped.
        """
        command = read_process_stat(os.getppid())
        with contextlib.suppress(OSError):  # its death is reported elsewhere, and a full pipe holds enough heartbeats
            self._heartbeats.write(b"" if command is not None and command[0] == "T" else b".")
        self._next_heartbeat = loop.call_later(_HEARTBEAT_INTERVAL_S, self.send_heartbeats, loop)

    def on_death(self, loop: asyncio.AbstractEventLoop, callback: Callable[[], None]) -> None:
        """Call ``callback`` once if the watchdog dies before ``detach``."""

        def on_exit() -> None:
            """Stop watching the watchdog's process, and call the callback."""
            loop.remove_reader(self._pidfd)
            callback()

        loop.add_reader(self._pidfd, on_exit)

    def detach(self, loop: asyncio.AbstractEventLoop) -> None:
        """Stop sending heartbeats and watching for the watchdog's death, before the event loop ends."""
        loop.remove_reader(self._pidfd)
        if self._next_heartbeat is not None:
            self._next_heartbeat.cancel()
        self._heartbeats.close()

    def finish(self) -> None:
        """Wait briefly for the watchdog to read the journal's final entry and exit, and delete its log if that is empty.

        Without a final entry, the watchdog stays for as long as this process does.
        """
        os.close(self._pidfd)
        self._heartbeats.close()
        if not wait_for_exit(self._process, _EXIT_TIMEOUT_S):
            self._process.returncode = 0  # it stays on purpose, to undo what is left after we exit
            return
        with contextlib.suppress(OSError):
            if self._log.stat().st_size == 0:
                self._log.unlink()
