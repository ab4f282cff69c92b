"""The clocks of simulated members, and how a wrong clock makes a lease be taken too early or held too long.

Each member compares lease times with its own clock. Without a lease, nothing depends on the time of day.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from meshkit_chaos.faults import Impose, Lift, MovedClock


@dataclass(slots=True)
class SimulatedClock:
    """The clock of a simulated member.

    ``shifts`` holds each active clock fault, by id, with its start in simulated ns.
    """

    shifts: dict[str, tuple[MovedClock, int]] = field(default_factory=dict)

    def at(self, now: int) -> int:
        """Return the time that this clock shows at the simulated time ``now``."""
        return now + sum(round(shift.ahead * 10**9 + shift.gains * (now - since)) for shift, since in self.shifts.values())

    def change(self, call: Impose | Lift, now: int) -> int:
        """Apply (``Impose``) or revert (``Lift``) a clock fault, and return by how many ns the simulated clock jumps.

        Applying the same fault again changes nothing.
        """
        before = self.at(now)
        if isinstance(call, Lift):
            self.shifts.pop(call.layer, None)
        elif isinstance(call.condition, MovedClock) and self.shifts.get(call.layer, (None, 0))[0] != call.condition:
            self.shifts[call.layer] = (call.condition, now)
        return self.at(now) - before
