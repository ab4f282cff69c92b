"""Sampling of the host's CPU, memory, disk and pressure metrics, and of the members' share of them.

One round per second is read from ``/proc``. A metric that the kernel does not provide is listed in the round as failed, with
the reason. Nothing raises, because missing host metrics do not invalidate a run.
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
"""The columns of busy time in the first line of ``/proc/stat``: user, nice, system, irq and softirq."""
_IDLE: Final = (3, 4)
_STOLEN: Final = 7
_SECTOR: Final = 512
_THROTTLED: Final = re.compile(r"^\d+:(?:|[^:]*\bcpu\b[^:]*):.*/meshkit-chaos-[^/]*$", re.MULTILINE)
"""A line of ``/proc/PID/cgroup`` for a process that a fault has put into a CPU cgroup, of version 1 or 2."""


class MachineSource(Protocol):
    """A provider of a machine's load metrics."""

    def look(self) -> tuple[list[Sample], dict[str, str]]:
        """Return the machine's load samples, and the reason for each metric that could not be read."""
        ...


class Witness:
    """A sampler of machine load. It runs once per second, and once more when stopped to cover the last second."""

    def __init__(self, machine: MachineSource, *, clock: Clock, on_round: Callable[[Round, MemberSamples], None]) -> None:
        self._machine, self._clock, self._on_round = machine, clock, on_round
        self._ticker = Ticker(every=_EVERY, grace=_EVERY, clock=clock)
        self._last = -1

    def stop(self) -> None:
        """Make ``run`` take a final sample and return."""
        self._ticker.stop()

    async def run(self) -> None:
        """Sample the machine's load once per second until stopped."""
        while await self._ticker.next() is not None:
            self._look()
        self._look()

    def _look(self) -> None:
        """Read the machine's load and emit it as a round, unless no time has passed since the last one."""
        start = self._clock.monotonic_ns()
        if start <= self._last:
            return
        self._last = start
        samples, failed = self._machine.look()
        end = max(start, self._clock.monotonic_ns())
        self._on_round(Round(source=MACHINE, tick=start, start=start, end=end, failed=failed), {MACHINE: samples})


@dataclass(frozen=True, slots=True)
class _Used:
    """The cumulative resource use of a process: CPU time, disk I/O, and time spent runnable but waiting for a CPU."""

    seconds: float = 0.0
    moved: float = 0.0
    waited: float = 0.0

    def since(self, before: _Used) -> _Used:
        """Return the increase since ``before``. It is never negative, although a thread that exits takes its counts along."""
        pairs = ((self.seconds, before.seconds), (self.moved, before.moved), (self.waited, before.waited))
        return _Used(*(max(0.0, now - then) for now, then in pairs))


class LocalMachine:
    """A reader of this machine's load from ``/proc``.

    ``members`` returns the pids of the processes under test, and is None if they are unknown.
    """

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
        """Return the machine's load samples, and the reason for each metric that could not be read."""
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
        """Return the machine's cumulative busy, idle and stolen CPU seconds."""
        counted = [int(field) / self._tick for field in self._read("stat").split("\n", 1)[0].split()[1:9]]
        used = {"all": sum(counted[i] for i in _BUSY), "nobody": sum(counted[i] for i in _IDLE), "host": counted[_STOLEN]}
        return [_sample(PROCESSOR, "of", name, value) for name, value in used.items()]

    def _pressure(self, resource: str) -> list[Sample]:
        """Return the cumulative seconds that tasks have stalled on a resource, from ``/proc/pressure``.

        The line looks like ``some avg10=0.00 avg60=0.00 avg300=0.00 total=12345``, with the total in microseconds.
        """
        line = self._read(f"pressure/{_RESOURCES[resource]}").split("\n", 1)[0]
        return [_sample(WAITED, "for", resource, int(line.rpartition("total=")[2]) / 10**6)]

    def _memory(self) -> list[Sample]:
        """Return the machine's used and available memory in bytes."""
        said = _table(self._read("meminfo"))
        used = {"all": said["MemTotal:"] - said["MemAvailable:"], "nobody": said["MemAvailable:"]}
        return [_sample(MEMORY, "of", name, amount * 1024) for name, amount in used.items()]

    def _disk(self) -> list[Sample]:
        """Return the cumulative bytes that the machine has read from and written to disks."""
        said = _table(self._read("vmstat"))
        return [_sample(DISK, "of", "all", (said["pgpgin"] + said["pgpgout"]) * 1024 - self._looped())]

    def _looped(self) -> int:
        """Return the bytes transferred through loop devices, which the kernel counts again on the underlying disk."""
        with suppress(OSError):
            rows = (line.split() for line in self._read("diskstats").splitlines())
            return sum((int(row[5]) + int(row[9])) * _SECTOR for row in rows if row[2].removeprefix("loop").isdecimal())
        return 0

    def _of_members(self) -> list[Sample]:
        """Return the CPU, memory, disk and wait totals of the members' processes.

        The increases since the last reading are accumulated, so the totals do not drop when a process exits.
        """
        if self._members is None:
            return []
        now: dict[tuple[int, str], _Used] = {}
        memory = 0
        for pid in self._members():
            try:
                fields = self._read(f"{pid}/stat").rpartition(")")[2].split()
            except OSError:
                continue  # the process has just exited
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
        """Return the accumulated CPU wait of processes that had no CPU limit at this reading or the previous one."""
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
        """Return the seconds that a process's threads have waited for a CPU; 0 if the kernel does not count them."""
        waited = 0
        for thread in (self._proc / str(pid) / "task").glob("*/schedstat"):
            with suppress(OSError):  # the thread has just exited
                waited += int(thread.read_text(encoding="ascii").split()[1])
                self._counts_waits = True
        return waited / 10**9

    def _moved(self, pid: int) -> float:
        """Return the bytes that a process has read from and written to disks; 0 if they cannot be read."""
        try:
            said = _table(self._read(f"{pid}/io"))
        except OSError:
            return 0.0  # no permission
        return said["read_bytes:"] + said["write_bytes:"]


def _table(text: str) -> Mapping[str, int]:
    """Parse the ``name value`` lines of a ``/proc`` file into a mapping."""
    rows = (line.split() for line in text.splitlines())
    return {row[0]: int(row[1]) for row in rows if len(row) > 1}


def _sample(metric: str, label: str, value: str, number: float) -> Sample:
    """Build a sample of ``metric`` with a single label."""
    return labels_of(metric, {label: value}), float(number)
