"""The leadership lease of a simulated cluster. A lost leader is not replaced until its lease expires.

All times are monotonic ns.
"""

from __future__ import annotations

from dataclasses import dataclass

from meshkit_chaos.scenario.environment_file_model import LeaderLease


@dataclass(slots=True)
class SimulatedLease:
    """The single leadership lease of a simulated cluster.

    ``since`` is when it was last taken or renewed, or None while it is free. ``unreachable`` means that its holder could not
    renew it at the last update.
    """

    terms: LeaderLease
    since: int | None = None
    unreachable: bool = False

    def take(self, now: int) -> None:
        self.since = now

    def release(self) -> None:
        """Release the leadership lease, as a graceful stop does, so that the next leader need not wait."""
        self.since = None

    def update(self, now: int, *, late: bool, can_renew: bool) -> None:
        """Update the simulated leadership lease for a holder that leads at ``now``, renewing it if ``can_renew``.

        ``late`` means that the holder missed its scheduled renewals, so it renews now instead of on schedule.
        """
        if can_renew:
            self.renew(now, late=late or self.unreachable)
        self.unreachable = not can_renew

    def is_valid(self, now: int) -> bool:
        return now < self.expires_at()

    def renew(self, now: int, *, late: bool) -> None:
        """Apply the renewals of the simulated leadership lease that are due by ``now``.

        ``late`` means that the holder could not renew in between, so it renews now instead of on schedule.
        """
        if self.since is None:
            self.since = now
        elif now >= self.since + self.terms.renewed.ns:
            self.since = now if late else now - (now - self.since) % self.terms.renewed.ns

    def expires_at(self) -> int:
        """Return the time at which the leadership lease expires, from which another member may lead."""
        return self.since + self.terms.lasting.ns if self.since is not None else 0
