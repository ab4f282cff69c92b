"""Finds the outages and slow periods of the gateway, the server through which the members are reached, in a record."""

from __future__ import annotations

from typing import Final

from meshkit_chaos.run_journal.completed_run_data import Cause, Record
from meshkit_chaos.run_journal.events import GatewaySlow, ProblemNoted

GATEWAY: Final = "the way to the members"
"""The ``where`` value of a ``problem.noted`` event that reports a gateway outage."""
NOTED_WITHIN_NS: Final = 3 * 10**9
"""How long before it was recorded a gateway outage may have begun."""
PING_INTERVAL_NS: Final = 500 * 10**6
"""The pause between two pings of the gateway."""


def find_gateway_outages(record: Record) -> tuple[Cause, ...]:
    """Return each outage of the gateway. It lasts until the next ping that was answered, or else to the end of the run."""
    answers = [entry.t for entry, _ in record.of(GatewaySlow)]
    return tuple(
        Cause.lasting(
            entry.t - NOTED_WITHIN_NS, next((t for t in answers if t >= entry.t), record.entries[-1].t), event.message
        )
        for entry, event in record.of(ProblemNoted)
        if event.where == GATEWAY
    )


def find_slow_gateway_periods(record: Record) -> list[tuple[int, int]]:
    """Return the start and end of each period in which the gateway may have delayed an action. The periods can overlap.

    The gateway may have been slow from the previous ping to the next, and a request sent at the end is delayed beyond that.
    """
    slow = [
        (entry.t - event.took - PING_INTERVAL_NS, entry.t + PING_INTERVAL_NS + event.took)
        for entry, event in record.of(GatewaySlow)
    ]
    return [*slow, *((outage.start, outage.end) for outage in find_gateway_outages(record))]
