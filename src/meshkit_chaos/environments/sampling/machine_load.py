"""Sampling of the host's CPU, memory, disk and pressure metrics, and of the members' share of them.

One round per second is read from ``/proc``. A metric that the kernel does not provide is listed in the round as failed, with
the reason. Nothing raises, because missing host metrics do not invalidate a run.

``psutil`` is not used, because it has neither pressure stall information nor the time that threads wait for a CPU.
"""

import asyncio
import os
import re
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Protocol

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.environments.commands.processes import read_small_file
from meshkit_chaos.environments.sampling.ticker import Ticker
from meshkit_chaos.slo import Duration
from meshkit_chaos.slo.promql.storage import make_labels
from meshkit_chaos.verdict.journal.sample_store import MemberSamples, Sample
from meshkit_chaos.verdict.journal.samples import (
    CPU_SECONDS,
    DISK_BYTES,
    MACHINE,
    MEMBER_WAIT_SECONDS,
    MEMORY_BYTES,
    PRESSURE_SECONDS,
    UNTHROTTLED,
    Round,
)

MACHINE_VARIABLE: Final = "MESHKIT_CHAOS_MACHINE"
_INTERVAL: Final = Duration(10**9)
_RESOURCES: Final = {"processor": "cpu", "memory": "memory", "disk": "io"}
_BUSY_COLUMNS: Final = (0, 1, 2, 5, 6)
"""The columns of busy time in the first line of ``/proc/stat``: user, nice, system, irq and softirq."""
_IDLE_COLUMNS: Final = (3, 4)
_STEAL_COLUMN: Final = 7
_SECTOR_BYTES: Final = 512
_THROTTLED: Final = re.compile(r"^\d+:(?:|[^:]*\bcpu\b[^:]*):.*/meshkit-chaos-[^/]*$", re.MULTILINE)
"""A line of ``/proc/PID/cgroup`` for a process that a fault has put into a CPU cgroup, of version 1 or 2."""


class MachineSource(Protocol):
    """A provider of a machine's load metrics."""

    def read_load(self) -> tuple[list[Sample], dict[str, str]]:
        """Return the machine's load samples, and the reason for each metric that could not be read."""
        ...


class MachineSampler:
    """A sampler of machine load. It runs once per second, and once more when stopped to cover the last second."""

    def __init__(self, machine: MachineSource, *, clock: Clock, on_round: Callable[[Round, MemberSamples], None]) -> None:
        self._machine, self._clock, self._on_round = machine, clock, on_round
        self._ticker = Ticker(every=_INTERVAL, grace=_INTERVAL, clock=clock)
        self._last = -1

    def stop(self) -> None:
        """Make ``run`` take a final sample and return."""
        self._ticker.stop()

    async def run(self) -> None:
        """Sample the machine's load once per second until stopped."""
        while await self._ticker.next() is not None:
            await self._sample_once()
        await self._sample_once()

    async def _sample_once(self) -> None:
        """Read the machine's load and pass the samples to the callback, unless no time has passed since the last reading."""
        start = self._clock.monotonic_ns()
        if start <= self._last:
            return
        self._last = start
        samples, failed = await asyncio.to_thread(self._machine.read_load)
        end = max(start, self._clock.monotonic_ns())
        self._on_round(Round(source=MACHINE, tick=start, start=start, end=end, failed=failed), {MACHINE: samples})


@dataclass(frozen=True, slots=True)
class _ProcessUsage:
    """The cumulative resource use of a process: CPU time, disk I/O, and time spent runnable but waiting for a CPU."""

    seconds: float = 0.0
    io_bytes: float = 0.0
    wait_s: float = 0.0

    def since(self, before: _ProcessUsage) -> _ProcessUsage:
        """Return the increase since ``before``. It is never negative, although a thread that exits takes its counts along."""
        pairs = ((self.seconds, before.seconds), (self.io_bytes, before.io_bytes), (self.wait_s, before.wait_s))
        return _ProcessUsage(*(max(0.0, now - then) for now, then in pairs))


class LocalMachine:
    """A reader of this machine's load from ``/proc``.

    ``members`` returns the pids of the processes under test, and is None if they are unknown.
    """

    def __init__(self, members: Callable[[], Iterable[int]] | None, *, proc: Path = Path("/proc")) -> None:
        self._members, self._proc = members, proc
        self._ticks_per_s = os.sysconf("SC_CLK_TCK")
        self._page_bytes = os.sysconf("SC_PAGE_SIZE")
        self._last: dict[tuple[int, str], _ProcessUsage] = {}
        self._used = _ProcessUsage()
        self._counts_waits = False
        self._throttled: set[int] = set()
        self._unthrottled_waited: float | None = None

    def read_load(self) -> tuple[list[Sample], dict[str, str]]:
        """Return the machine's load samples, and the reason for each metric that could not be read."""
        samples: list[Sample] = []
        failed: dict[str, str] = {}
        for metric, read in (
            ("processor", self._sample_cpu),
            ("memory", self._sample_memory),
            ("disk", self._sample_disk),
            *((f"pressure on {name}", lambda name=name: self._sample_pressure(name)) for name in _RESOURCES),
            ("members", self._sample_members),
        ):
            try:
                samples += read()
            except (OSError, ValueError, LookupError) as error:
                failed[metric] = f"{type(error).__name__}: {error}"
        return samples, failed

    def _read_proc_file(self, name: str) -> str:
        return read_small_file(f"{self._proc}/{name}").decode(errors="replace")

    def _sample_cpu(self) -> list[Sample]:
        """Return the machine's cumulative busy, idle and stolen CPU seconds."""
        seconds = [int(field) / self._ticks_per_s for field in self._read_proc_file("stat").split("\n", 1)[0].split()[1:9]]
        used = {
            "all": sum(seconds[i] for i in _BUSY_COLUMNS),
            "nobody": sum(seconds[i] for i in _IDLE_COLUMNS),
            "host": seconds[_STEAL_COLUMN],
        }
        return [_make_sample(CPU_SECONDS, "of", name, value) for name, value in used.items()]

    def _sample_pressure(self, resource: str) -> list[Sample]:
        """Return the cumulative seconds that tasks have stalled on a resource, from ``/proc/pressure``.

        The line looks like ``some avg10=0.00 avg60=0.00 avg300=0.00 total=12345``, with the total in microseconds.
        """
        line = self._read_proc_file(f"pressure/{_RESOURCES[resource]}").split("\n", 1)[0]
        return [_make_sample(PRESSURE_SECONDS, "for", resource, int(line.rpartition("total=")[2]) / 10**6)]

    def _sample_memory(self) -> list[Sample]:
        """Return the machine's used and available memory in bytes."""
        meminfo = _parse_counters(self._read_proc_file("meminfo"))
        used = {"all": meminfo["MemTotal:"] - meminfo["MemAvailable:"], "nobody": meminfo["MemAvailable:"]}
        return [_make_sample(MEMORY_BYTES, "of", name, amount * 1024) for name, amount in used.items()]

    def _sample_disk(self) -> list[Sample]:
        """Return the cumulative bytes that the machine has read from and written to disks."""
        vmstat = _parse_counters(self._read_proc_file("vmstat"))
        return [
            _make_sample(DISK_BYTES, "of", "all", (vmstat["pgpgin"] + vmstat["pgpgout"]) * 1024 - self._loop_device_bytes())
        ]

    def _loop_device_bytes(self) -> int:
        """Return the bytes transferred through loop devices, which the kernel counts again on the underlying disk."""
        with suppress(OSError):
            rows = (line.split() for line in self._read_proc_file("diskstats").splitlines())
            return sum((int(row[5]) + int(row[9])) * _SECTOR_BYTES for row in rows if row[2].removeprefix("loop").isdecimal())
        return 0

    def _sample_members(self) -> list[Sample]:
        """Return the CPU, memory, disk and wait totals of the members' processes.

        The increases since the last reading are accumulated, so the totals do not drop when a process exits.
        """
        if self._members is None:
            return []
        now: dict[tuple[int, str], _ProcessUsage] = {}
        memory = 0
        for pid in self._members():
            try:
                fields = self._read_proc_file(f"{pid}/stat").rpartition(")")[2].split()
            except OSError:
                continue  # the process has just exited
            seconds = (int(fields[11]) + int(fields[12])) / self._ticks_per_s
            now[pid, fields[19]] = _ProcessUsage(seconds, self._read_io_bytes(pid), self._read_cpu_wait(pid))
            memory += int(fields[21]) * self._page_bytes
        deltas = [used.since(self._last.get(process, _ProcessUsage())) for process, used in now.items()]
        self._last = now
        unthrottled = self._sample_unthrottled_wait({pid: used.wait_s for (pid, _), used in zip(now, deltas, strict=True)})
        self._used = _ProcessUsage(
            self._used.seconds + sum(delta.seconds for delta in deltas),
            self._used.io_bytes + sum(delta.io_bytes for delta in deltas),
            self._used.wait_s + max((delta.wait_s for delta in deltas), default=0.0),
        )
        waits = (
            [_make_sample(MEMBER_WAIT_SECONDS, "for", "processor", self._used.wait_s), *unthrottled]
            if self._counts_waits
            else []
        )
        return [
            _make_sample(CPU_SECONDS, "of", "members", self._used.seconds),
            _make_sample(MEMORY_BYTES, "of", "members", memory),
            _make_sample(DISK_BYTES, "of", "members", self._used.io_bytes),
            *waits,
        ]

    def _sample_unthrottled_wait(self, wait_by_pid: Mapping[int, float]) -> list[Sample]:
        """Return the accumulated CPU wait of processes that had no CPU limit at this reading or the previous one."""
        before, self._throttled = self._throttled, set()
        for pid in wait_by_pid:
            with suppress(OSError):
                if _THROTTLED.search(self._read_proc_file(f"{pid}/cgroup")):
                    self._throttled.add(pid)
        if self._unthrottled_waited is None and not self._throttled:
            return []
        free = (seconds for pid, seconds in wait_by_pid.items() if pid not in before | self._throttled)
        self._unthrottled_waited = (self._unthrottled_waited or 0.0) + max(free, default=0.0)
        return [_make_sample(MEMBER_WAIT_SECONDS, "for", UNTHROTTLED, self._unthrottled_waited)]

    def _read_cpu_wait(self, pid: int) -> float:
        """Return the seconds that a process's threads have waited for a CPU; 0 if the kernel does not count them."""
        waited = 0
        with suppress(OSError):  # the process has just exited
            for thread in os.listdir(f"{self._proc}/{pid}/task"):  # noqa: PTH208  # runs for every member every second
                with suppress(OSError):  # the thread has just exited
                    waited += int(self._read_proc_file(f"{pid}/task/{thread}/schedstat").split()[1])
                    self._counts_waits = True
        return waited / 10**9

    def _read_io_bytes(self, pid: int) -> float:
        """Return the bytes that a process has read from and written to disks; 0 if they cannot be read."""
        try:
            counters = _parse_counters(self._read_proc_file(f"{pid}/io"))
        except OSError:
            return 0.0  # no permission
        return counters["read_bytes:"] + counters["write_bytes:"]


def _parse_counters(text: str) -> Mapping[str, int]:
    """Parse the ``name value`` lines of a ``/proc`` file into a mapping."""
    rows = (line.split() for line in text.splitlines())
    return {row[0]: int(row[1]) for row in rows if len(row) > 1}


def _make_sample(metric: str, label: str, label_value: str, number: float) -> Sample:
    return make_labels(metric, {label: label_value}), float(number)
