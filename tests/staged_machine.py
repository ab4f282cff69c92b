"""A fake two-core machine whose load is scripted in virtual time, for tests.

The script gives the shares of CPU time that the members and other processes use, and that the hypervisor steals. The fake
reports the metrics that the kernel of such a machine would.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field

from meshkit_chaos.clock import Clock
from meshkit_chaos.journal.machine_series import DISK, HELD_UP, MEMORY, PROCESSOR, WAITED
from meshkit_chaos.journal.recorder import Sample
from meshkit_chaos.promql.series import labels_of

CORES = 2
GIB = 2**30


@dataclass(frozen=True, kw_only=True)
class Load:
    """The scripted load of a fake machine at one time.

    ``others``, ``members`` and ``stolen`` are shares of the total CPU time. ``swapping`` is the share of time in which a task
    waits for memory. ``free`` is the unused memory in GiB, in addition to 4 GiB in use. ``held_up`` is the share of time in
    which a member waits for a CPU when none is idle.
    """

    others: float = 0.02
    members: float = 0.05
    host: float = 0.0
    swapping: float = 0.0
    free: float = 2.0
    held_up: float = 0.5


IDLE = Load()


@dataclass
class StagedMachine:
    """A ``MachineSource`` that reports a scripted load. ``has_pressure`` is whether it has ``/proc/pressure``."""

    clock: Clock
    load: Callable[[float], Load]
    tells_pressure: bool = True
    knows_members: bool = True
    _at: float = -1.0
    _sums: dict[tuple[str, str, str], float] = field(default_factory=dict)

    def look(self) -> tuple[list[Sample], dict[str, str]]:
        """Advance the counters by the scripted load, and return the samples and the metrics that are unavailable."""
        now = self.clock.monotonic_ns() / 10**9
        passed = 0.0 if self._at < 0 else now - self._at
        load = self.load((now + self._at) / 2 if passed else now)
        self._at = now
        idle = max(0.0, 1 - load.others - load.members - load.host)
        shares = {"all": load.others + load.members, "nobody": idle, "host": load.host, "members": load.members}
        for of, share in shares.items():
            self._add((PROCESSOR, "of", of), share * CORES * passed)
        waited = {"processor": 0.9 if idle < 0.05 else 0.02, "memory": load.swapping, "disk": load.swapping}
        for resource, share in waited.items():
            self._add((WAITED, "for", resource), share * passed)
        self._add((HELD_UP, "for", "processor"), (load.held_up if idle < 0.05 else 0.0) * passed)
        self._add((DISK, "of", "all"), load.swapping * GIB * passed)
        self._add((DISK, "of", "members"), 0.0)
        self._sums[MEMORY, "of", "all"] = 4.0 * GIB
        self._sums[MEMORY, "of", "nobody"] = load.free * GIB
        self._sums[MEMORY, "of", "members"] = 0.1 * GIB
        told = {key: value for key, value in self._sums.items() if self._tells(key)}
        missing = {} if self.tells_pressure else {"pressure on processor": "FileNotFoundError: /proc/pressure/cpu"}
        return [(labels_of(metric, {label: of}), value) for (metric, label, of), value in told.items()], missing

    def _add(self, key: tuple[str, str, str], more: float) -> None:
        self._sums[key] = self._sums.get(key, 0.0) + more

    def _tells(self, key: tuple[str, str, str]) -> bool:
        """Return whether the fake machine reports the series with this metric name, label and label value."""
        if key[0] == HELD_UP:
            return self.tells_pressure and self.knows_members
        return (self.tells_pressure or key[0] != WAITED) and (self.knows_members or key[2] != "members")
