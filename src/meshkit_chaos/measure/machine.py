"""The machine as a witness: how busy it is, who waits for what, and how much of it the members use themselves.

Takes what finds the members' processes; gives a round a second, from ``/proc``. What the kernel does not tell stands in the
round as failed, with the reason. Raises nothing: a run is not worth less because its machine says little.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Protocol

from meshkit_chaos.clock import Clock
from meshkit_chaos.journal.machine_series import DISK, HELD_UP, MACHINE, MEMORY, PROCESSOR, UNTHROTTLED, WAITED
from meshkit_chaos.journal.recorder import MemberSamples, Sample
from meshkit_chaos.journal.samples import Round
from meshkit_chaos.measure.ticks import Ticker
from meshkit_chaos.promql.series import labels_of
from meshkit_chaos.slo import Duration

_EVERY: Final = Duration(10**9)
_RESOURCES: Final = {"processor": "cpu", "memory": "memory", "disk": "io"}
_BUSY: Final = (0, 1, 2, 5, 6)
"""Of the first line of ``/proc/stat``: user, nice, system, and interrupts of both kinds."""
_IDLE: Final = (3, 4)
_STOLEN: Final = 7
_SECTOR: Final = 512
_THROTTLED: Final = re.compile(r"^\d+:(?:|[^:]*\bcpu\b[^:]*):.*/meshkit-chaos-[^/]*$", re.MULTILINE)
"""A line of ``/proc/PID/cgroup`` for a process that a fault has put into a CPU cgroup, of version 1 or 2."""


class MachineSource(Protocol):
    """What can be asked. ``look`` gives samples, and what could not be learnt, with the reason."""

    def look(self) -> tuple[list[Sample], dict[str, str]]: ...


class Witness:
    """Looks once a second until it is stopped, and then once more: what was bad last has its second, too."""

    def __init__(self, machine: MachineSource, *, clock: Clock, on_round: Callable[[Round, MemberSamples], None]) -> None:
        self._machine, self._clock, self._on_round = machine, clock, on_round
        self._ticker = Ticker(every=_EVERY, grace=_EVERY, clock=clock)
        self._last = -1

    def stop(self) -> None:
        self._ticker.stop()

    async def run(self) -> None:
        while await self._ticker.next() is not None:
            self._look()
        self._look()

    def _look(self) -> None:
        start = self._clock.monotonic_ns()
        if start <= self._last:
            return
        self._last = start
        samples, failed = self._machine.look()
        end = max(start, self._clock.monotonic_ns())
        self._on_round(Round(source=MACHINE, tick=start, start=start, end=end, failed=failed), {MACHINE: samples})


@dataclass(frozen=True, slots=True)
class _Used:
    """By a process so far: processor time, bytes from and to disks, and time for which it was ready and did not run."""

    seconds: float = 0.0
    moved: float = 0.0
    waited: float = 0.0

    def since(self, before: _Used) -> _Used:
        """A thread that ended takes what it counted with it."""
        pairs = ((self.seconds, before.seconds), (self.moved, before.moved), (self.waited, before.waited))
        return _Used(*(max(0.0, now - then) for now, then in pairs))


class LocalMachine:
    """This machine. ``members``: the pids of the processes under test; None where nobody knows them."""

    def __init__(self, members: Callable[[], Iterable[int]] | None, *, proc: Path = Path("/proc")) -> None:
        self._members, self._proc = members, proc
        self._tick = os.sysconf("SC_CLK_TCK")
        self._page = os.sysconf("SC_PAGE_SIZE")
        self._last: dict[tuple[int, str], _Used] = {}
        self._used = _Used()
        self._counts_waits = False
        self._throttled: set[int] = set()
        self._unthrottled_waited: float | None = None

    def look(self) -> tuple[list[Sample], dict[str, str]]:
        samples: list[Sample] = []
        failed: dict[str, str] = {}
        for what, ask in (
            ("processor", self._processor),
            ("memory", self._memory),
            ("disk", self._disk),
            *((f"pressure on {name}", lambda name=name: self._pressure(name)) for name in _RESOURCES),
            ("members", self._of_members),
        ):
            try:
                samples += ask()
            except (OSError, ValueError, LookupError) as error:
                failed[what] = f"{type(error).__name__}: {error}"
        return samples, failed

    def _read(self, name: str) -> str:
        return (self._proc / name).read_text(encoding="utf-8", errors="replace")

    def _processor(self) -> list[Sample]:
        counted = [int(field) / self._tick for field in self._read("stat").split("\n", 1)[0].split()[1:9]]
        used = {"all": sum(counted[i] for i in _BUSY), "nobody": sum(counted[i] for i in _IDLE), "host": counted[_STOLEN]}
        return [_sample(PROCESSOR, "of", name, value) for name, value in used.items()]

    def _pressure(self, resource: str) -> list[Sample]:
        """``some avg10=0.00 avg60=0.00 avg300=0.00 total=12345``: microseconds."""
        line = self._read(f"pressure/{_RESOURCES[resource]}").split("\n", 1)[0]
        return [_sample(WAITED, "for", resource, int(line.rpartition("total=")[2]) / 10**6)]

    def _memory(self) -> list[Sample]:
        said = _table(self._read("meminfo"))
        used = {"all": said["MemTotal:"] - said["MemAvailable:"], "nobody": said["MemAvailable:"]}
        return [_sample(MEMORY, "of", name, amount * 1024) for name, amount in used.items()]

    def _disk(self) -> list[Sample]:
        said = _table(self._read("vmstat"))
        return [_sample(DISK, "of", "all", (said["pgpgin"] + said["pgpgout"]) * 1024 - self._looped())]

    def _looped(self) -> int:
        """Bytes through loop devices, such as a member's own disk. The kernel counts them again on the disk underneath."""
        with suppress(OSError):
            rows = (line.split() for line in self._read("diskstats").splitlines())
            return sum((int(row[5]) + int(row[9])) * _SECTOR for row in rows if row[2].removeprefix("loop").isdecimal())
        return 0

    def _of_members(self) -> list[Sample]:
        """What each used since the last look is added up, so that one that ended does not take its share back."""
        if self._members is None:
            return []
        now: dict[tuple[int, str], _Used] = {}
        memory = 0
        for pid in self._members():
            try:
                fields = self._read(f"{pid}/stat").rpartition(")")[2].split()
            except OSError:
                continue  # it has just ended
            seconds = (int(fields[11]) + int(fields[12])) / self._tick
            now[pid, fields[19]] = _Used(seconds, self._moved(pid), self._waited(pid))
            memory += int(fields[21]) * self._page
        more = [used.since(self._last.get(process, _Used())) for process, used in now.items()]
        self._last = now
        unthrottled = self._unthrottled({pid: used.waited for (pid, _), used in zip(now, more, strict=True)})
        self._used = _Used(
            self._used.seconds + sum(one.seconds for one in more),
            self._used.moved + sum(one.moved for one in more),
            self._used.waited + max((one.waited for one in more), default=0.0),
        )
        waits = [_sample(HELD_UP, "for", "processor", self._used.waited), *unthrottled] if self._counts_waits else []
        return [
            _sample(PROCESSOR, "of", "members", self._used.seconds),
            _sample(MEMORY, "of", "members", memory),
            _sample(DISK, "of", "members", self._used.moved),
            *waits,
        ]

    def _unthrottled(self, waited: Mapping[int, float]) -> list[Sample]:
        """Add up the waits, by pid, of processes that were under no CPU limit at this look or the one before."""
        before, self._throttled = self._throttled, set()
        for pid in waited:
            with suppress(OSError):
                if _THROTTLED.search(self._read(f"{pid}/cgroup")):
                    self._throttled.add(pid)
        if self._unthrottled_waited is None and not self._throttled:
            return []
        free = (seconds for pid, seconds in waited.items() if pid not in before | self._throttled)
        self._unthrottled_waited = (self._unthrottled_waited or 0.0) + max(free, default=0.0)
        return [_sample(HELD_UP, "for", UNTHROTTLED, self._unthrottled_waited)]

    def _waited(self, pid: int) -> float:
        """The threads of a process, each with the ns that it ran and that it was ready to run. Some kernels do not count."""
        waited = 0
        for thread in (self._proc / str(pid) / "task").glob("*/schedstat"):
            with suppress(OSError):  # it has just ended
                waited += int(thread.read_text(encoding="ascii").split()[1])
                self._counts_waits = True
        return waited / 10**9

    def _moved(self, pid: int) -> float:
        try:
            said = _table(self._read(f"{pid}/io"))
        except OSError:
            return 0.0  # not ours to know
        return said["read_bytes:"] + said["write_bytes:"]


def _table(text: str) -> Mapping[str, int]:
    rows = (line.split() for line in text.splitlines())
    return {row[0]: int(row[1]) for row in rows if len(row) > 1}


def _sample(metric: str, label: str, value: str, number: float) -> Sample:
    return labels_of(metric, {label: value}), float(number)
