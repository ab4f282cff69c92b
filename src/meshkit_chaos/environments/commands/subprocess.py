"""Run one user-configured command from an argument list, with a minimal environment and a timeout.

The command has its own session, so its whole process group is killed on timeout or cancellation. With a ledger, the process
records its pid and start time *before* it execs the command, so that crash recovery can kill it before reverting anything.
Processes that a command leaves running after it exits, such as a member that it started, are left alone.

A command that reverts something needs no disk space: on a full disk, its output stays in memory and its pid is not recorded.
"""

import asyncio
import contextlib
import os
import shutil
import signal
import sys
import tempfile
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Final

from meshkit_chaos.base.clock import boot_id
from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.base.process_groups import killed_with_this_process
from meshkit_chaos.environments.commands.processes import memfd_create, read_process_stat
from meshkit_chaos.environments.network.own_traffic import OWN_TRAFFIC
from meshkit_chaos.environments.network.vantage_point import HOST_LOCATION, NetworkLocation
from meshkit_chaos.slo import Duration

_HEAD_BYTES: Final = 4096
_TAIL_BYTES: Final = 2000
_KILL_TIMEOUT_S: Final = 2.0
_OUTPUT_RESERVE_BYTES: Final = 64 * 1024
_LAUNCHER_SCRIPT: Final = """
import os, sys
ledger, must, asker, program = sys.argv[1:5]
with open("/proc/self/stat", "rb") as file:
    started = file.read().rpartition(b")")[2].split()[19].decode()
try:
    os.close(os.open(os.path.join(ledger, f"{os.getpid()}-{started}"), os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600))
except OSError as error:
    if must:
        sys.exit(f"it was not begun, because that could not be written down in {ledger}: {error.strerror}")
if os.getppid() != int(asker):  # whoever asked for it has died: it may have been undone already
    sys.exit(125)
os.execv(program, sys.argv[5:])
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Ledger:
    """The directory in which the pids of running commands are recorded, so that crash recovery can kill them.

    The records are below an environment's ``folder``. If ``required`` is true, a command is not run unless it can be recorded.
    It is false for commands that revert something, because reverting matters more than the record.
    """

    folder: Path
    required: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class CommandResult:
    """The exit status and output of a finished command.

    ``status`` is negative for a signal. ``first_line`` is the first line of stdout, and ``tail`` describes the last output.
    """

    status: int
    first_line: str
    tail: str


async def run_command(
    argv: tuple[str, ...],
    *,
    what: str,
    env: Mapping[str, str],
    folder: Path,
    within: Duration,
    ledger: Ledger | None = None,
    reach: NetworkLocation = HOST_LOCATION,
) -> CommandResult:
    """Run a command to completion. Raises EnvironmentProblem if it cannot be run or had to be killed on timeout.

    On cancellation, the command's last output is added to the exception as a note.

    ``what`` names the command in messages. ``folder`` is the working directory and the base of relative program paths.
    ``ledger`` is where the pid is recorded for crash recovery. ``reach`` is the network location in which the command runs.
    """
    program = _require_program(argv[0], what=what, path=env.get("PATH", os.defpath), folder=folder)
    start = (program, *argv[1:]) if ledger is None else _wrap_in_launcher(program, argv, ledger, what=what)
    # Files, because its children could hold a pipe open.
    with _open_output_file() as out, _open_output_file() as errors, OWN_TRAFFIC.running_command():
        try:
            async with reach.launch_prefix() as launch:
                process = await asyncio.create_subprocess_exec(
                    *((*launch.words, start[0]) if launch.words else ()),
                    *start,
                    env=dict(env),
                    cwd=folder,
                    stdin=asyncio.subprocess.DEVNULL,
                    stdout=out,
                    stderr=errors,
                    start_new_session=True,
                    pass_fds=launch.descriptors,
                )
        except (OSError, ValueError) as error:
            raise EnvironmentProblem(f"{what} cannot be run: {error}") from error
        try:
            async with asyncio.timeout(within.seconds):
                status = await process.wait()
        except TimeoutError:
            raise EnvironmentProblem(
                f"{what} did not finish within {within} and was killed; {describe_last_output(out, errors)}"
            ) from None
        except asyncio.CancelledError as error:
            error.add_note(f"{what} was interrupted; {describe_last_output(out, errors)}")
            raise
        finally:
            if process.returncode is None:
                await asyncio.shield(_kill_process_group(process))
            if ledger is not None:
                _remove_ledger_entry(ledger.folder, process.pid)
        return CommandResult(status=status, first_line=_first_line(out), tail=describe_last_output(out, errors))


@contextlib.asynccontextmanager
async def start_interactive(
    argv: tuple[str, ...],
    *,
    what: str,
    env: Mapping[str, str],
    folder: Path,
    ledger: Ledger,
    reach: NetworkLocation,
    max_line: int,
) -> AsyncIterator[tuple[asyncio.subprocess.Process, IO[bytes]]]:
    """Start a command with pipes for stdin and stdout, and yield it with the file that receives its stderr.

    Its process group is killed when the block ends. The arguments are those of ``run_command``. Raises EnvironmentProblem.
    """
    program = _require_program(argv[0], what=what, path=env.get("PATH", os.defpath), folder=folder)
    start = _wrap_in_launcher(program, argv, ledger, what=what)
    with _open_output_file() as errors:
        try:
            async with reach.launch_prefix() as launch:
                process = await asyncio.create_subprocess_exec(
                    *((*launch.words, start[0]) if launch.words else ()),
                    *start,
                    env=dict(env),
                    cwd=folder,
                    stdin=asyncio.subprocess.PIPE,
                    stdout=asyncio.subprocess.PIPE,
                    stderr=errors,
                    start_new_session=True,
                    pass_fds=launch.descriptors,
                    limit=max_line,
                )
        except (OSError, ValueError) as error:
            raise EnvironmentProblem(f"{what} cannot be run: {error}") from error
        try:
            # The command exits when its stdin closes, so crash recovery would find no leader that identifies its children.
            with killed_with_this_process(process.pid):
                yield process, errors
        finally:
            with contextlib.suppress(TimeoutError):  # a child in another session may keep the pipes open
                await asyncio.wait_for(asyncio.shield(_kill_process_group(process)), _KILL_TIMEOUT_S)
            _remove_ledger_entry(ledger.folder, process.pid)


def find_program(name: str, *, path: str, folder: Path) -> str | None:
    """Return the absolute path of an executable, or None.

    A bare name is searched for on ``path``. A name with a slash is relative to ``folder``.
    """
    found = shutil.which(str(folder / name) if os.sep in name else name, path=path)
    return str(Path(found).absolute()) if found is not None else None


def _require_program(name: str, *, what: str, path: str, folder: Path) -> str:
    """Return the absolute path of an executable. Raises EnvironmentProblem if there is none."""
    found = find_program(name, path=path, folder=folder)
    if found is None:
        hint = f"searched in {folder}" if os.sep in name else f"searched on PATH: {path}"
        raise EnvironmentProblem(f"{what} cannot be run: there is no executable {name!r}", hint=hint)
    return found


async def _kill_process_group(process: asyncio.subprocess.Process) -> None:
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    await process.wait()


def _first_line(out: IO[bytes]) -> str:
    out.seek(0)
    lines = out.read(_HEAD_BYTES).decode(errors="replace").splitlines()
    return lines[0].strip() if lines else ""


def describe_last_output(*files: IO[bytes]) -> str:
    """Describe the end of a command's output files, in the given order, for an error message."""
    parts = []
    for file in files:
        start = file.seek(max(0, file.seek(0, os.SEEK_END) - _TAIL_BYTES))
        text = file.read().decode(errors="replace").strip()
        if start:  # the cut may be inside a secret, whose rest would not be redacted
            text = "… " + text.partition("\n" if "\n" in text else " ")[2]
        parts.append(text)
    output = "\n".join(part for part in parts if part)
    return f"last output: {output}" if output else "it printed nothing"


def _open_output_file() -> IO[bytes]:
    """Open an anonymous file for a command's output, in memory if the disk has too little space."""
    try:
        return _open_temporary_file()
    except OSError:
        return os.fdopen(memfd_create("words"), "w+b")


def _open_temporary_file() -> IO[bytes]:
    """Open an anonymous temporary file. Raises OSError if the disk has too little space for a command's output."""
    file = tempfile.TemporaryFile()  # noqa: SIM115  # the caller closes it
    try:
        if hasattr(os, "posix_fallocate"):  # macOS lacks it
            os.posix_fallocate(file.fileno(), 0, _OUTPUT_RESERVE_BYTES)
        file.truncate(0)
    except OSError:
        file.close()
        raise
    return file


def _ledger_directory(folder: Path) -> Path:
    """Return the directory that records the pids of commands started since the last boot. Older pids are meaningless."""
    return folder / f"commands-{boot_id()}"


def _wrap_in_launcher(program: str, argv: tuple[str, ...], ledger: Ledger, *, what: str) -> tuple[str, ...]:
    """Return an argument list that records its own pid on disk for crash recovery, and then execs the command.

    Raises EnvironmentProblem if ``ledger`` requires the record and its directory cannot be created.
    """
    directory = _ledger_directory(ledger.folder)
    try:
        directory.mkdir(parents=True, exist_ok=True, mode=0o700)
    except OSError as error:
        if not ledger.required:
            return (program, *argv[1:])
        raise EnvironmentProblem(
            f"{what} was not started, because it could not be recorded in {directory}: {error.strerror}",
            hint="free some disk space there; crash recovery needs this record, so the fault was not injected",
        ) from error
    must = "must" if ledger.required else ""
    return (sys.executable, "-I", "-S", "-c", _LAUNCHER_SCRIPT, str(directory), must, str(os.getpid()), program, *argv)


def _remove_ledger_entry(folder: Path, pid: int) -> None:
    """Delete the crash recovery record of the finished command with this pid."""
    for entry in _ledger_directory(folder).glob(f"{pid}-*"):
        entry.unlink(missing_ok=True)


async def kill_orphaned_commands(folder: Path) -> tuple[str, ...]:
    """Kill the commands that a dead runner left running, with their process groups.

    Returns a message for each command that could not be stopped.
    """
    problems = []
    directory = _ledger_directory(folder)
    for entry in directory.iterdir() if directory.is_dir() else ():
        pid, _, started = entry.name.partition("-")
        if not pid.isdecimal() or not started.isdecimal():
            continue
        if await _kill_and_wait(int(pid), int(started)):
            entry.unlink(missing_ok=True)
        else:
            problems.append(f"the command with pid {pid} could not be stopped")
    return tuple(problems)


async def _kill_and_wait(pid: int, started: int) -> bool:
    """Kill the process group of the process with this pid and start time, and return whether it ended in time."""
    waited = 0.0
    while (stat := read_process_stat(pid)) is not None and stat[1] == started and stat[0] not in "ZXx":
        if waited > _KILL_TIMEOUT_S:
            return False
        with contextlib.suppress(ProcessLookupError):
            os.killpg(pid, signal.SIGKILL)  # a session leader's pid is also its group id
        await asyncio.sleep(0.01)
        waited += 0.01
    return True
