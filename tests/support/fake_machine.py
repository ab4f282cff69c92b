"""A fake two-core machine whose load is scripted in virtual time, for tests.

The script gives the shares of CPU time that the members and other processes use, and that the hypervisor steals. The fake
reports the metrics that the kernel of such a machine would.
"""

from collections.abc import Callable
from dataclasses import dataclass, field

from meshkit_chaos.base.clock import Clock
from meshkit_chaos.slo.promql.storage import make_labels
from meshkit_chaos.verdict.journal.sample_store import Sample
from meshkit_chaos.verdict.journal.samples import (
    CPU_SECONDS,
    DISK_BYTES,
    MEMBER_WAIT_SECONDS,
    MEMORY_BYTES,
    PRESSURE_SECONDS,
)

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
    stolen: float = 0.0
    swapping: float = 0.0
    free: float = 2.0
    held_up: float = 0.5


IDLE = Load()


@dataclass
class FakeMachine:
    """A ``MachineSource`` that reports a scripted load. ``has_pressure`` is whether it has ``/proc/pressure``."""

    clock: Clock
    load: Callable[[float], Load]
    has_pressure: bool = True
    knows_members: bool = True
    _at: float = -1.0
    _sums: dict[tuple[str, str, str], float] = field(default_factory=dict)

    def read_load(self) -> tuple[list[Sample], dict[str, str]]:
        """Advance the counters by the scripted load, and return the samples and the metrics that are unavailable."""
        now = self.clock.monotonic_ns() / 10**9
        elapsed = 0.0 if self._at < 0 else now - self._at
        load = self.load((now + self._at) / 2 if elapsed else now)
        self._at = now
        idle = max(0.0, 1 - load.others - load.members - load.stolen)
        shares = {"all": load.others + load.members, "nobody": idle, "host": load.stolen, "members": load.members}
        for of, share in shares.items():
            self._add((CPU_SECONDS, "of", of), share * CORES * elapsed)
        waited = {"processor": 0.9 if idle < 0.05 else 0.02, "memory": load.swapping, "disk": load.swapping}
        for resource, share in waited.items():
            self._add((PRESSURE_SECONDS, "for", resource), share * elapsed)
        self._add((MEMBER_WAIT_SECONDS, "for", "processor"), (load.held_up if idle < 0.05 else 0.0) * elapsed)
        self._add((DISK_BYTES, "of", "all"), load.swapping * GIB * elapsed)
        self._add((DISK_BYTES, "of", "members"), 0.0)
        self._sums[MEMORY_BYTES, "of", "all"] = 4.0 * GIB
        self._sums[MEMORY_BYTES, "of", "nobody"] = load.free * GIB
        self._sums[MEMORY_BYTES, "of", "members"] = 0.1 * GIB
        reported = {key: value for key, value in self._sums.items() if self._is_reported(key)}
        missing = {} if self.has_pressure else {"pressure on processor": "FileNotFoundError: /proc/pressure/cpu"}
        return [(make_labels(metric, {label: of}), value) for (metric, label, of), value in reported.items()], missing

    def _add(self, key: tuple[str, str, str], amount: float) -> None:
        self._sums[key] = self._sums.get(key, 0.0) + amount

    def _is_reported(self, key: tuple[str, str, str]) -> bool:
        """Return whether the fake machine reports the series with this metric name, label and label value."""
        if key[0] == MEMBER_WAIT_SECONDS:
            return self.has_pressure and self.knows_members
        return (self.has_pressure or key[0] != PRESSURE_SECONDS) and (self.knows_members or key[2] != "members")
