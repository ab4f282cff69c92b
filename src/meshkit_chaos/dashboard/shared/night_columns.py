"""Groups invocations into table columns, one for each nightly run.

The shards of one nightly run share a column, and a nightly run that did not take place is a gap.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.gate.nightly_due_times import last_due_time
from meshkit_chaos.gate.policy_data_model import Nightly
from meshkit_chaos.history.data_model import PastInvocation
from meshkit_chaos.slo import Duration

MAX_SHARD_GAP: Final = Duration.parse("4h")
"""The maximum time between the shards of one nightly run, which have the same subject but different scenarios."""
MAX_GAPS_SHOWN: Final = 3
"""The longest series of missed nightly runs that gets one column each. A longer series becomes a single column."""


class NightColumn(Struct, frozen=True, kw_only=True):
    """A table column for one nightly run, or for nightly runs that were missed.

    ``invocations`` holds the shards, and is empty for a nightly run that was due at ``at`` but did not take place. ``subject``
    identifies the build under test. ``missed`` is the number of consecutive missed nightly runs up to ``at``, or 0 if this one
    ran.
    """

    at: int
    subject: dict[str, str]
    invocations: tuple[str, ...] = ()
    announced: frozenset[str] = frozenset()
    missed: int = 0

    @property
    def missing(self) -> bool:
        """Whether the nightly run did not take place."""
        return not self.invocations


def build_night_columns(
    invocations: Sequence[PastInvocation], *, nightly: Nightly | None = None, now: int
) -> tuple[NightColumn, ...]:
    """Group invocations into one column for each nightly run. Both are sorted newest first.

    Columns for missed nightly runs are added only if there is a schedule (``nightly``).
    """
    columns: list[NightColumn] = []
    for invocation in invocations:
        last = columns[-1] if columns else None
        if last is not None and _is_same_night(last, invocation):
            columns[-1] = NightColumn(
                at=invocation.at,
                subject=invocation.subject,
                invocations=(*last.invocations, invocation.invocation),
                announced=last.announced | frozenset(invocation.announced),
            )
        else:
            columns.append(
                NightColumn(
                    at=invocation.at,
                    subject=invocation.subject,
                    invocations=(invocation.invocation,),
                    announced=frozenset(invocation.announced),
                )
            )
    gaps = _find_missed_nights(invocations, nightly, now=now) if nightly is not None and invocations else ()
    return tuple(sorted((*columns, *gaps), key=lambda night: night.at, reverse=True))


def collapse_gaps(columns: Sequence[NightColumn]) -> tuple[NightColumn, ...]:
    """Merge each long series of missed nightly runs into one column, so that it does not push results out of view."""
    collapsed: list[NightColumn] = []
    for missing, group in groupby(columns, key=lambda night: night.missing):
        row = list(group)
        long = missing and len(row) > MAX_GAPS_SHOWN
        collapsed += [structs.replace(row[0], missed=len(row))] if long else row
    return tuple(collapsed)


def _is_same_night(night: NightColumn, invocation: PastInvocation) -> bool:
    """Return whether an invocation is another shard (parallel CI job) of the nightly run in a table column.

    Shards test the same build, start close together and share no scenario. A scenario that was scheduled twice belongs to two
    nightly runs.
    """
    return (
        night.subject == invocation.subject
        and night.at - invocation.at <= MAX_SHARD_GAP.ns
        and night.announced.isdisjoint(invocation.announced)
    )


def _find_missed_nights(invocations: Sequence[PastInvocation], nightly: Nightly, *, now: int) -> tuple[NightColumn, ...]:
    """Return a column for each scheduled nightly run since the oldest invocation that did not take place.

    A nightly run is missed if nothing ran before the next one was due.
    """
    start_times = [one.at for one in invocations if nightly.counts(one.subject)]
    oldest = invocations[-1].at
    missing: list[NightColumn] = []
    until = None
    cursor = now
    while (due := last_due_time(nightly, now=cursor)) is not None and due > oldest and len(missing) < len(invocations) + 60:
        if not any(due <= at < (until or now + 1) for at in start_times):
            missing.append(NightColumn(at=due, subject=dict(nightly.subject), missed=1))
        until, cursor = due, due + nightly.grace.ns - 1
    return tuple(missing)
