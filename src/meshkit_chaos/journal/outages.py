"""How a record tells that the server through which members are reached was away. Pure."""

from __future__ import annotations

from typing import Final

from meshkit_chaos.journal.events import ProblemNoted
from meshkit_chaos.journal.record import Clouded, Record

GATEWAY: Final = "the way to the members"
"""The ``where`` of such a problem."""
NOTED_WITHIN_NS: Final = 3 * 10**9
"""So long before it was noted, an outage may have begun."""


def outages(record: Record) -> tuple[Clouded, ...]:
    """Each lasts until the run's end: it may have taken members with it, or held a fault for longer than was planned."""
    return tuple(
        Clouded(start=entry.t - NOTED_WITHIN_NS, end=record.entries[-1].t, reason=event.message)
        for entry, event in record.of(ProblemNoted)
        if event.where == GATEWAY
    )
