"""Helpers to run the real command in a sandbox with its own directories, temporary directory and state.

Every process that a test starts, and all its descendants, have the sandbox's ``TMPDIR`` in their environment. Tests use that to
find leftovers independently of the marker that the product uses.
"""

import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import weakref
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import lru_cache
from pathlib import Path

from meshkit_chaos.environments.commands.processes import DATA_PREFIX, find_marked, read_process_stat
from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.files import JOURNAL, parse_lines
from meshkit_chaos.verdict.journal.reader import read_record
from meshkit_chaos.verdict.journal.record import Record
from meshkit_chaos.verdict.model import Verdict
from tests.support.command_stopping import stop_command
from tests.support.preloaded.commands import ForkedCommand, start_command

PROMISED_S = 1.0
"""The time within which a watchdog is promised to have rolled back."""
WAIT_TIMEOUT_S = 60.0
"""How long a test waits before it gives up. The actual time is printed but never asserted."""
JOURNAL_READ_DELAY_S = 1.0
"""The age after which the watchdog, which polls ten times a second, has read a journal entry."""
_POLL_INTERVAL_S = 0.01


def wait_for[T](look: Callable[[], T | None], *, within: float, what: str | Callable[[], str]) -> T:
    """Poll ``look`` until it returns a true value and return that. On timeout, fail with the description ``what``."""
    until = time.monotonic() + within
    while True:
        before = time.thread_time()
        found = look()
        if found:
            return found
        assert time.monotonic() < until, f"not within {within:g} s: {what if isinstance(what, str) else what()}"
        time.sleep(max(_POLL_INTERVAL_S, 10 * (time.thread_time() - before)))  # polling must leave CPU time for the mesh


@lru_cache(maxsize=4)
def _entries(journal: bytes) -> tuple[ev.Entry, ...]:
    """Parse a journal. The result is cached because most polls find the journal unchanged."""
    return tuple(parse_lines(journal)[0])


def let_pass(seconds: float) -> None:
    """Sleep to place a disruption at a chosen time within a phase. Never use this to wait for readiness."""
    time.sleep(seconds)  # the only lab wait in which the duration itself matters


@dataclass(frozen=True)
class LiveProcess:
    """A running process of a sandbox. ``words`` holds its command line and environment variables."""

    pid: int
    state: str
    words: str

    @property
    def is_watchdog(self) -> bool:
        return "meshkit_chaos.run.rollback.watchdog" in self.words

    @property
    def is_member(self) -> bool:
        return "MESHKIT_CHAOS_MARKER=" in self.words

    @property
    def stopped(self) -> bool:
        return self.state in "Tt"

    def __str__(self) -> str:
        kind = "watchdog" if self.is_watchdog else "member" if self.is_member else "process"
        return f"{kind} {self.pid}{' (stopped)' if self.stopped else ''}"


@dataclass
class LabRun:
    """One started command, whose ``process`` leads its own session.

    ``talk`` is the file with its stderr, and ``data`` is the file with its stdout.
    """

    corner: Sandbox
    process: subprocess.Popen[bytes] | ForkedCommand
    out: Path
    scenario: str
    talk: Path
    data: Path

    @property
    def folder(self) -> Path:
        return self.out / "runs" / self.scenario / "001"

    def entries(self) -> list[ev.Entry]:
        try:
            return list(_entries((self.folder / JOURNAL).read_bytes()))
        except FileNotFoundError:
            return []

    def reached[E](self, kind: type[E], *, number: int = 1, where: Callable[[E], bool] = lambda _: True) -> E:
        """Wait for the ``number``-th journal event of type ``kind`` that matches ``where``, and return it."""

        def look() -> E | None:
            found = [entry.event for entry in self.entries() if isinstance(entry.event, kind) and where(entry.event)]
            if len(found) >= number:
                return found[number - 1]
            assert self.process.poll() is None, f"the run ended before {kind.__name__} no. {number}:\n{self.said()}"
            return None

        return wait_for(look, within=WAIT_TIMEOUT_S, what=f"{kind.__name__} no. {number}")

    def in_phase(self, phase: str) -> None:
        """Wait until the run has entered ``phase``."""
        self.reached(ev.PhaseEntered, where=lambda event: event.phase == phase)

    @property
    def watchdog(self) -> int:
        return self.reached(ev.WatchdogStarted).pid

    def strike(self, number: signal.Signals = signal.SIGKILL) -> None:
        """Send a signal to the command. SIGSTOP also stops its runner process."""
        if number == signal.SIGSTOP:
            stop_command(self.process.pid)
        else:
            os.kill(self.process.pid, number)

    def hang(self) -> int:
        """Stop only the runner process, and return its pid."""
        os.kill(pid := self.reached(ev.RunStarted).pid, signal.SIGSTOP)
        return pid

    def ended(self, *, within: float = 2 * WAIT_TIMEOUT_S) -> int:
        """Wait for the command to exit and return its exit code."""
        try:
            return self.process.wait(timeout=within)
        except subprocess.TimeoutExpired:
            raise AssertionError(f"the command did not end within {within:g} s; it said:\n{self.said()}") from None

    def said(self) -> str:
        """Return the command's stderr so far."""
        return self.talk.read_text(encoding="utf-8", errors="replace")

    def printed(self) -> str:
        """Return the command's stdout so far."""
        return self.data.read_text(encoding="utf-8", errors="replace")

    def record(self) -> Record:
        return read_record(self.folder)

    def verdict(self) -> Verdict:
        return judge(self.record())

    def events[E](self, kind: type[E]) -> list[E]:
        return [event for _, event in self.record().of(kind)]

    @property
    def marker(self) -> str:
        return self.reached(ev.RunStarted).run


@dataclass
class Sandbox:
    """A directory with YAML files, results, a ``TMPDIR`` and a state directory for one test.

    Its commands are forks of a preloaded server, unless ``python`` names an interpreter.
    """

    folder: Path
    number: int = 0
    extra: dict[str, str] = field(default_factory=dict)
    python: str = ""
    temporary: Path = field(init=False)

    def __post_init__(self) -> None:
        """Create the ``TMPDIR`` outside the test's directory, which members that run as other users cannot enter."""
        self.temporary = Path(tempfile.mkdtemp(prefix="corner-"))
        self.temporary.chmod(0o755)
        weakref.finalize(self, shutil.rmtree, self.temporary, ignore_errors=True)

    @property
    def state(self) -> Path:
        return self.folder / "state"

    def variables(self) -> dict[str, str]:
        kept = {name: os.environ[name] for name in ("PATH", "HOME", "LANG", "MESHKIT_CHAOS_MACHINE") if name in os.environ}
        own = {"TMPDIR": str(self.temporary), "MESHKIT_CHAOS_STATE": str(self.state), "MESHKIT_CHAOS_TRACEBACK": "1"}
        return {**kept, **own, **self.extra}

    def start(
        self,
        *arguments: str,
        scenario: str = "",
        out: Path | None = None,
        cwd: Path | None = None,
        within: tuple[str, ...] = (),
    ) -> LabRun:
        """Start ``meshkit-chaos ARGUMENTS``. ``within`` is a command prefix, such as ``unshare -m``."""
        self.number += 1
        talk, data = self.folder / f"talk-{self.number}", self.folder / f"data-{self.number}"
        with talk.open("wb") as errors, data.open("wb") as output:
            process = start_command(
                arguments,
                cwd=cwd or self.folder,
                variables=self.variables(),
                stdout=output,
                stderr=errors,
                interpreter=(*within, self.python or sys.executable) if within or self.python else (),
            )
        return LabRun(self, process, out or self.folder / "out", scenario, talk, data)

    def run(self, scenario: str, *arguments: str, out: str = "out", cwd: Path | None = None) -> LabRun:
        """Start a run of one scenario from the sandbox's scenario file."""
        file, place = str(self.folder / "chaos-scenarios.yaml"), self.folder / out
        words = ("run", scenario, "--file", file, "--out", str(place), "--seed", "7", *arguments)
        return self.start(*words, scenario=scenario, out=place, cwd=cwd)

    def command(self, *arguments: str, within: float = 60.0) -> tuple[int, str, str]:
        """Run a command to completion and return its exit code, stdout and stderr."""
        done = self.start(*arguments)
        return done.ended(within=within), done.printed(), done.said()

    def alive(self) -> list[LiveProcess]:
        """Return every running process that has this sandbox's ``TMPDIR`` in its environment or works inside it."""
        wanted = f"TMPDIR={self.temporary}".encode()
        found = []
        for entry in Path("/proc").iterdir():
            if not entry.name.isdecimal():
                continue
            try:
                variables = (entry / "environ").read_bytes()
                words = (entry / "cmdline").read_bytes()
                inside = str((entry / "cwd").readlink()).startswith(f"{self.temporary}/")
            except OSError:
                continue
            stat = read_process_stat(int(entry.name))
            if (inside or wanted in variables.split(b"\0")) and stat is not None and stat[0] not in "ZXx":
                text = (words + b"\0" + variables).replace(b"\0", b" ").decode(errors="replace")
                found.append(LiveProcess(int(entry.name), stat[0], text))
        return found

    def members(self) -> list[LiveProcess]:
        return [seen for seen in self.alive() if seen.is_member]

    def data_folders(self) -> list[Path]:
        return sorted(self.temporary.glob(f"{DATA_PREFIX}*"))

    def left(self) -> str:
        """Describe the remaining processes and data directories, or return an empty string if there are none."""
        return ", ".join([*(str(seen) for seen in self.alive()), *(folder.name for folder in self.data_folders())])

    def gone(self, *, what: str, within: float = WAIT_TIMEOUT_S) -> float:
        """Wait until all members and data directories are gone and return the seconds taken. The watchdog must exit too."""
        began = time.monotonic()
        wait_for(lambda: not self.members() and not self.data_folders(), within=within, what=lambda: f"{what}: {self.left()}")
        took = time.monotonic() - began
        wait_for(lambda: not self.alive(), within=within, what=lambda: f"{what}: {self.left()}")
        return took

    def sweep(self) -> None:
        """Kill all remaining processes, so that a failed test cannot disturb others."""
        for _ in range(50):
            alive = self.alive()
            if not alive:
                return
            for seen in alive:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(seen.pid, signal.SIGKILL)
            time.sleep(0.02)


def assert_passed(run: LabRun) -> None:
    """Assert that the run exits with code 0, and show its stderr and stdout if it does not."""
    assert run.ended() == 0, f"{run.said()}\n{run.printed()}"


def assert_undone(run: LabRun) -> Verdict:
    """Assert that the run left nothing behind, has an intact record and did not pass. Return its verdict."""
    if (run.folder / JOURNAL).exists() and run.entries():
        assert find_marked(run.marker) == ()
    assert not run.corner.alive(), f"left: {run.corner.left()}"
    assert not run.corner.data_folders()
    record = run.record()
    assert record.damage == ()
    verdict = judge(record)
    assert verdict.verdict != "pass"
    return verdict


def kill_both(run: LabRun) -> None:
    """Kill the watchdog and then the runner, before the runner can roll anything back."""
    watchdog = run.watchdog
    run.strike(signal.SIGSTOP)
    os.kill(watchdog, signal.SIGKILL)
    run.strike()
    assert run.ended() == -signal.SIGKILL


def read_env_status(sandbox: Sandbox) -> tuple[int, dict]:
    """Return the exit code of ``env status``, and the state of the sandbox's only persistent environment."""
    code, stdout, _ = sandbox.command("env", "status", "--format", "json")
    (state,) = json.loads(stdout)
    return code, state
