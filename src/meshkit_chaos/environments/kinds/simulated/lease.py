"""The lease by which a simulated leader leads: whoever lost it is missed until it ends. Instants are monotonic ns."""

from __future__ import annotations

from dataclasses import dataclass

from meshkit_chaos.scenario.environment import LeaseTerms


@dataclass(slots=True)
class SimulatedLease:
    """The one lease of a mesh. ``since``: when it was last taken or renewed; None while nobody holds it.

    ``away``: its holder could not reach where it stands, when it was last looked at.
    """

    terms: LeaseTerms
    since: int | None = None
    away: bool = False

    def take(self, now: int) -> None:
        self.since = now

    def give_back(self) -> None:
        """What an orderly end does: the next leader need not wait."""
        self.since = None

    def lead(self, now: int, *, late: bool, reached: bool) -> None:
        """Its holder leads at ``now``. ``reached``: whether it can renew it."""
        if reached:
            self.renew(now, late=late or self.away)
        self.away = not reached

    def lasts(self, now: int) -> bool:
        return now < self.ends()

    def renew(self, now: int, *, late: bool) -> None:
        """Its holder leads at ``now``. ``late``: it could not renew in between, and does so as soon as it can."""
        if self.since is None:
            self.since = now
        elif now >= self.since + self.terms.renewed.ns:
            self.since = now if late else now - (now - self.since) % self.terms.renewed.ns

    def ends(self) -> int:
        """The instant from which another member may lead."""
        return self.since + self.terms.lasting.ns if self.since is not None else 0
