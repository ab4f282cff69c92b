"""Disrupt one run in a seeded way at a seeded time, check the invariants, and time the cleanup.

Half of the disruptions come at a clock time. The other half come just after a journal line, when an intent has been written and
its action is under way. A disruption waits for its victim, since the watchdog or a member may not exist yet.
"""

import contextlib
import os
import random
import signal
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final, Literal

from meshkit_chaos.environments.commands.processes import find_marked, read_process_stat
from meshkit_chaos.run.rollback.after_crash import UNDO_TIMEOUT_NS
from meshkit_chaos.run.rollback.watchdog import earliest_deadline
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.files import JOURNAL
from meshkit_chaos.verdict.journal.record import Record
from meshkit_chaos.verdict.model import Verdict
from tests.support.lab.lab_disk import SmallDisk
from tests.support.lab.lab_runs import PROMISED_S, WAIT_TIMEOUT_S, LabRun, LiveProcess, Sandbox, let_pass, wait_for

Kind = Literal[
    "kill -9 runner",
    "kill -9 watchdog",
    "kill -9 runner, watchdog",
    "kill -9 watchdog, runner",
    "kill -9 member",
    "SIGTERM runner",
    "full disk",
    "SIGSTOP runner",
    "SIGSTOP, kill -9 runner",
]
_KIND_ROTATION: Final[tuple[Kind, ...]] = (
    *("kill -9 runner",) * 4,
    *("kill -9 watchdog",) * 2,
    *("kill -9 runner, watchdog",) * 2,
    *("kill -9 watchdog, runner",) * 2,
    *("SIGTERM runner",) * 2,
    "kill -9 member",
    "full disk",
    "SIGSTOP runner",
)
"""The kinds in rotation, so any 15 consecutive seeds cover all. A stopped runner with no near deadline is killed."""
_KILLS_BOTH: Final = ("kill -9 runner, watchdog", "kill -9 watchdog, runner")

_ROLLBACK_S: Final = 8.0 + 8.0 + PROMISED_S
"""A runner that exits by itself may use the rollback timeout for both revert and verification, then tear down."""
PROMISED_CLEANUP_S: Final[dict[Kind, float]] = {
    "kill -9 runner": PROMISED_S,
    "kill -9 watchdog": _ROLLBACK_S,
    "kill -9 runner, watchdog": UNDO_TIMEOUT_NS / 1e9,
    "kill -9 watchdog, runner": UNDO_TIMEOUT_NS / 1e9,
    "kill -9 member": _ROLLBACK_S,
    "SIGTERM runner": _ROLLBACK_S,
    "full disk": _ROLLBACK_S,
    "SIGSTOP runner": PROMISED_S,
    "SIGSTOP, kill -9 runner": PROMISED_S,
}
"""Seconds until nothing is left, counted from the disruption.

If both runner and watchdog were killed, they count from the start of ``recover``. For a stopped runner, they count from its
deadline.
"""
_REQUIRED_FOR_PASS: Final[dict[Kind, type[ev.Event]]] = {
    "kill -9 member": ev.FingerprintTaken,
    "full disk": ev.TeardownIntended,
}
"""The event that must precede a disruption for the run to pass, if that is not the end of the run.

For a killed member, it is the final observation of the members. For a full disk, it follows the last samples, since a few more
lines fit into the journal's current page.
"""
_NEAR_DEADLINE_NS: Final = 14 * 10**9
_RACE_NS: Final = 100 * 10**6
"""A disruption this close to the end may go unnoticed, because the runner is already writing its last line."""
DISK_SIZE: Final = "4m"


@dataclass(frozen=True, kw_only=True)
class DisruptionScope:
    """The scenarios to disrupt, and the number of seconds or journal lines within which the disruption comes."""

    scenarios: tuple[str, ...]
    whole_s: float
    lines: int


LOOPBACK: Final = DisruptionScope(scenarios=("leader-paused", "leader-killed"), whole_s=4.6, lines=39)


@dataclass(frozen=True, kw_only=True)
class Disruption:
    """One disruption of a run.

    It comes ``after`` seconds after the journal reaches ``line`` lines, or after the command's start if ``line`` is None.
    ``gap`` is the number of seconds between two kills.
    """

    seed: int
    kind: Kind
    scenario: str
    line: int | None
    after: float
    gap: float

    @classmethod
    def drawn(cls, seed: int, ground: DisruptionScope = LOOPBACK) -> Disruption:
        """Return the disruption that ``seed`` selects."""
        kind = _KIND_ROTATION[seed % len(_KIND_ROTATION)]
        chance = random.Random(seed)
        by_line = chance.random() < 0.5
        line = chance.randint(1, ground.lines) if by_line else None
        after = chance.uniform(0, 0.03) if by_line else chance.uniform(0.3, ground.whole_s)
        scenario = chance.choice(ground.scenarios)
        return cls(seed=seed, kind=kind, scenario=scenario, line=line, after=after, gap=chance.uniform(0, 0.25))

    def __str__(self) -> str:
        moment = f"{self.after:.3f} s after " + ("its start" if self.line is None else f"line {self.line} of its journal")
        return f"seed {self.seed}: {self.kind}, of {self.scenario}, {moment}, gap {self.gap:.3f} s"


@dataclass(frozen=True, kw_only=True)
class DisruptionResult:
    """The outcome of a disruption.

    ``took`` is the number of seconds until nothing was left, or None if no mesh was deployed. ``late`` means that the run had
    already ended.
    """

    kind: Kind
    took: float | None
    late: bool
    verdict: str


class DisruptedRun:
    """One run that is disrupted once."""

    def __init__(self, blow: Disruption, sandbox: Sandbox, disk: SmallDisk | None) -> None:
        self._blow = blow
        self._sandbox = sandbox
        self._disk = disk
        self._kind: Kind = blow.kind
        self._began = time.monotonic()
        self._run = disk.run(sandbox, blow.scenario) if disk else sandbox.run(blow.scenario)
        self._struck = 0
        self._mesh_up = False

    def weather(self) -> DisruptionResult:
        """Wait for the chosen time, disrupt the run, and check all invariants."""
        self._await_moment()
        hit = self._strike()
        took = self._await_clean() if hit else self._await_end()
        if self._disk:
            self._disk.free()
        self._assert_nothing_left()
        verdict = self._assert_no_false_pass(hit)
        self._assert_nothing_to_recover()
        return DisruptionResult(kind=self._kind, took=took if self._mesh_up else None, late=not hit, verdict=verdict)

    @property
    def marker(self) -> str:
        """The run's marker, or an empty string if its journal is empty."""
        first = next(iter(self._run.entries()), None)
        return first.event.run if first is not None and isinstance(first.event, ev.RunStarted) else ""

    @property
    def _over(self) -> bool:
        return self._run.process.poll() is not None

    def _await_moment(self) -> None:
        line = self._blow.line
        if line is None:
            let_pass(max(0.0, self._began + self._blow.after - time.monotonic()))
            return
        wait_for(lambda: self._over or self._lines() >= line, within=60, what=f"line {line}")
        let_pass(self._blow.after)

    def _lines(self) -> int:
        try:
            return (self._run.folder / JOURNAL).read_bytes().count(b"\n")
        except OSError:
            return 0

    def _strike(self) -> bool:
        """Disrupt the run as soon as the victim exists. Return False if the run ended first."""
        victim = self._victim()
        if victim is None or self._over:
            return False
        self._mesh_up = bool(self._sandbox.members() or self._sandbox.data_folders())
        self._struck = time.monotonic_ns()
        with contextlib.suppress(ProcessLookupError):  # it has just exited by itself
            self._hit(victim)
        return True

    def _victim(self) -> int | None:
        match self._kind:
            case "kill -9 watchdog" | "kill -9 runner, watchdog" | "kill -9 watchdog, runner":
                return self._first(lambda seen: seen.is_watchdog)
            case "kill -9 member":
                return self._first(lambda seen: seen.is_member)
            case "SIGSTOP runner":
                wait_for(lambda: self._over or self._deadline(), within=60, what="something with a deadline")
        return self._run.process.pid

    def _first(self, fits: Callable[[LiveProcess], bool]) -> int | None:
        """Return the pid of a matching process, chosen by the seed, or None if the run ended before there was one."""

        def look() -> list[int] | bool:
            return sorted(seen.pid for seen in self._sandbox.alive() if fits(seen)) or self._over

        found = wait_for(look, within=60, what="whom to strike")
        return random.Random(self._blow.seed).choice(found) if isinstance(found, list) else None

    def _hit(self, victim: int) -> None:
        run = self._run
        match self._kind:
            case "kill -9 runner, watchdog":
                run.strike()
                let_pass(self._blow.gap)
                os.kill(victim, signal.SIGKILL)
            case "kill -9 watchdog, runner":
                os.kill(victim, signal.SIGKILL)
                let_pass(self._blow.gap)
                run.strike()
            case "full disk":
                assert self._disk is not None
                self._disk.fill()
                self._struck = time.monotonic_ns()
            case "SIGTERM runner":
                run.strike(signal.SIGTERM)
            case "SIGSTOP runner":
                self._stop()
            case _:
                os.kill(victim, signal.SIGKILL)

    def _stop(self) -> None:
        """Stop the runner. If no watchdog deadline is near, kill it, as a person who would not wait that long would."""
        runner = self._run.hang()
        wait_for(lambda: (read_process_stat(runner) or "T")[0] in "TtZ", within=60, what="a stopped runner")
        deadline = self._deadline()
        if deadline is not None and deadline - time.monotonic_ns() < _NEAR_DEADLINE_NS:
            self._struck = max(self._struck, deadline)
            return
        self._kind = "SIGSTOP, kill -9 runner"
        self._struck = time.monotonic_ns()
        self._run.strike()

    def _deadline(self) -> int | None:
        return earliest_deadline(Record(entries=tuple(self._run.entries())))

    def _await_clean(self) -> float:
        """Wait until nothing of the run is left, and return the seconds taken."""
        if self._kind in _KILLS_BOTH:
            return self._recover()
        due = max((self._struck - time.monotonic_ns()) / 1e9, 0.0)
        self._await_no_mesh(within=due + WAIT_TIMEOUT_S, what="nothing is left")
        took = (time.monotonic_ns() - self._struck) / 1e9
        self._await_end()
        return max(took, 0.0)

    def _await_no_mesh(self, *, within: float, what: str) -> None:
        wait_for(
            lambda: self._cannot_deploy() and not self._sandbox.members() and not self._sandbox.data_folders(),
            within=within,
            what=lambda: f"{what}; left: {self._sandbox.left()}",
        )

    def _cannot_deploy(self) -> bool:
        """Return whether no deployment can still come. A run disrupted before deploying must have ended first."""
        return self._over or self._mesh_up

    def _await_end(self) -> float:
        self._run.ended(within=60)
        wait_for(lambda: not self._sandbox.alive(), within=WAIT_TIMEOUT_S, what=lambda: f"all are gone: {self._sandbox.left()}")
        return 0.0

    def _recover(self) -> float:
        """With runner and watchdog dead, check that runs are rejected until ``recover`` succeeds, and return its duration."""
        self._run.ended()
        wait_for(lambda: not any(seen.is_watchdog for seen in self._sandbox.alive()), within=60, what="a dead watchdog")
        left = self._sandbox.left()
        again = self._sandbox.run(self._blow.scenario)
        code = again.ended()
        assert code in ((3,) if left else (3, 4)), f"{left or 'nothing'} is left, and `run` ended with {code}: {again.said()}"
        assert code == 4 or f"recover {self._run.out}" in again.said(), again.said()
        before = time.monotonic()
        code, stdout, stderr = self._sandbox.command("recover", str(self._run.out))
        assert code == 0, stdout + stderr
        assert ("rolled back; the environment is clean" in stdout) or not left, stdout
        return time.monotonic() - before

    def _assert_nothing_left(self) -> None:
        assert not self._sandbox.left(), f"left: {self._sandbox.left()}"
        for entry in self._run.entries()[:1]:
            assert isinstance(entry.event, ev.RunStarted)
            assert find_marked(entry.event.run) == (), "something bears the marker"

    def _assert_no_false_pass(self, hit: bool) -> str:
        """Evaluate the record on disk and return the verdict, or an empty string if there is no record."""
        code = self._run.ended()
        assert code in (0, 1, 2, 3, -signal.SIGKILL, -signal.SIGTERM), f"exit {code}: {self._run.said()}"
        if not (self._run.folder / JOURNAL).exists():
            assert code != 0, "a pass without a record"
            return ""
        record = self._run.record()
        assert record.damage == (), record.damage
        verdict = self._run.verdict()
        passed = verdict.verdict == "pass"
        assert passed or code != 0, f"exit 0 with {verdict.verdict}"
        if passed and hit:
            self._assert_came_too_late(record, verdict)
        return verdict.verdict

    def _assert_came_too_late(self, record: Record, verdict: Verdict) -> None:
        """Assert that a disrupted run that passed had done and recorded all its work before the disruption."""
        needed = _REQUIRED_FOR_PASS.get(self._kind, ev.RunFinished)
        done = record.last(needed)
        assert verdict.outcome == "completed", f"a pass of a run that {verdict.outcome}"
        assert done is not None
        early = (done[0].t - self._struck) / 1e9
        assert self._struck >= done[0].t - _RACE_NS, f"a pass although the blow came {early:.3f} s before {needed.__name__}"

    def _assert_nothing_to_recover(self) -> None:
        """Assert that ``recover`` finds nothing to do, and that no run can reuse the results directory."""
        if not self._run.entries():
            return
        recovered = self._command("recover", self._place)
        assert recovered.ended() == 0, recovered.printed() + recovered.said()
        stdout = recovered.printed()
        assert "rolled back;" not in stdout or self._disk, f"it was undone already, and yet there was something to do: {stdout}"
        file = str(self._sandbox.folder / "chaos-scenarios.yaml")
        again = self._command("run", self._blow.scenario, "--file", file, "--out", self._place)
        assert again.ended() == 4, f"results are never mixed: {again.said()}"

    @property
    def _place(self) -> str:
        return str(self._disk.folder / "out" if self._disk else self._run.out)

    def _command(self, *arguments: str) -> LabRun:
        return self._sandbox.start(*arguments, within=self._disk.inside if self._disk else ())
