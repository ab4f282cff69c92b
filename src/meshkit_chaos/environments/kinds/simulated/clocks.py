"""Clocks of simulated members, and what a wrong one does to a lease: it is taken too early, or believed in for too long.

Each member compares the instants of a lease with its own clock. Without a lease nothing depends on the time of day.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from meshkit_chaos.faults import Impose, Lift, MovedClock


@dataclass(slots=True)
class SimulatedClock:
    """What moves it, by layer, and since when. Instants are ns of the mesh's time."""

    moved: dict[str, tuple[MovedClock, int]] = field(default_factory=dict)

    def at(self, now: int) -> int:
        """What it shows. Right, it shows the mesh's time."""
        return now + sum(round(one.ahead * 10**9 + one.gains * (now - since)) for one, since in self.moved.values())

    def change(self, call: Impose | Lift, now: int) -> int:
        """By how much it jumps. The same layer twice is the same clock."""
        before = self.at(now)
        if isinstance(call, Lift):
            self.moved.pop(call.layer, None)
        elif isinstance(call.condition, MovedClock) and self.moved.get(call.layer, (None, 0))[0] != call.condition:
            self.moved[call.layer] = (call.condition, now)
        return self.at(now) - before
