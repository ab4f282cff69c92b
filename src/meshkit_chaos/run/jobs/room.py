"""Decides from the measured load whether this machine has room for another run, for ``--jobs auto``."""

import os
from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import Final

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.environments.sampling.machine_load import MachineSource
from meshkit_chaos.slo.promql.storage import label
from meshkit_chaos.verdict.journal.samples import CPU_SECONDS, MEMORY_BYTES, PRESSURE_SECONDS
from meshkit_chaos.verdict.validity.machine_load import LOW_MEMORY_THRESHOLD, PRESSURE_THRESHOLDS, SUSTAINABLE_CPU_SHARE

_WINDOW_NS: Final = 500 * 10**6
_LIMIT_FILES: Final = {"cpu": ("cpu.max", "cpu.cfs_quota_us"), "memory": ("memory.max", "memory.limit_in_bytes")}
_UNLIMITED: Final = 2**62
"""Cgroups of version 1 show a missing memory limit as a number above this."""

_Reading = dict[tuple[str, str], float]


class Room:
    """Measures the machine's load in successive windows. It stays well below the load that a run would call a shortage."""

    def __init__(self, machine: MachineSource, clock: Clock) -> None:
        self._machine, self._clock = machine, clock
        self._last: tuple[int, _Reading] | None = None

    def start_again(self) -> None:
        """Forget the current window, because the load is about to change."""
        self._last = None

    def fits_another(self, running: int) -> bool:
        """Return whether a window has just ended, and one more run would have fitted into it.

        The new run is assumed to need an equal share of everything that is in use, which includes other programs.
        """
        now = self._clock.monotonic_ns()
        if self._last is not None and now - self._last[0] < _WINDOW_NS:
            return False
        samples, _ = self._machine.read_load()
        reading = {(label(key, "__name__"), label(key, "of") or label(key, "for")): value for key, value in samples}
        last, self._last = self._last, (now, reading)
        if last is None or not {(CPU_SECONDS, "all"), (MEMORY_BYTES, "all")} <= reading.keys() & last[1].keys():
            return False
        rise = {key: value - last[1].get(key, value) for key, value in reading.items()}
        growth, busy = 1 + 1 / running, rise[CPU_SECONDS, "all"] + rise[CPU_SECONDS, "host"]
        used, free = reading[MEMORY_BYTES, "all"], reading[MEMORY_BYTES, "nobody"]
        return (
            busy * growth <= SUSTAINABLE_CPU_SHARE * (busy + rise[CPU_SECONDS, "nobody"])
            and used * growth <= (1 - 2 * LOW_MEMORY_THRESHOLD) * (used + free)
            and rise.get((PRESSURE_SECONDS, "disk"), 0) * growth <= PRESSURE_THRESHOLDS["disk"] / 2 * (now - last[0]) / 10**9
        )


def is_confined(proc: Path = Path("/proc"), cgroups: Path = Path("/sys/fs/cgroup")) -> bool:
    """Return whether this process may use only part of the machine, so that the machine's load does not show its room."""
    if len(os.sched_getaffinity(0)) < (os.cpu_count() or 0):
        return True
    with suppress(OSError):
        for line in (proc / "self/cgroup").read_text(encoding="utf-8").splitlines():
            _, controllers, own = line.split(":", 2)
            # A container sees its own cgroup as the root, under any path.
            folders = [cgroups / controllers / path.relative_to("/") for path in PurePosixPath(own, "child").parents]
            names = [name for key, files in _LIMIT_FILES.items() if key in (controllers or key).split(",") for name in files]
            if any(_sets_limit(folder / name) for folder in folders for name in names):
                return True
    return False


def _sets_limit(file: Path) -> bool:
    word = file.read_text(encoding="ascii").split()[0] if file.is_file() else ""
    return word.isdecimal() and int(word) < _UNLIMITED
