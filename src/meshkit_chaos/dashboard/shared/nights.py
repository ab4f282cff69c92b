"""Groups invocations into table columns, one for each nightly run.

The shards of one nightly run share a column, and a nightly run that did not take place is a gap.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby
from typing import Final

from msgspec import Struct, structs

from meshkit_chaos.gate.policy import Nightly
from meshkit_chaos.gate.schedule import expected
from meshkit_chaos.history.model import PastInvocation
from meshkit_chaos.slo import Duration

SHARDS_WITHIN: Final = Duration.parse("4h")
"""The maximum time between the shards of one nightly run, which have the same subject but different scenarios."""
GAPS_SHOWN: Final = 3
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


def night_columns(
    invocations: Sequence[PastInvocation], *, nightly: Nightly | None = None, now: int
) -> tuple[NightColumn, ...]:
    """Group invocations into one column for each nightly run. Both are sorted newest first.

    Columns for missed nightly runs are added only if there is a schedule (``nightly``).
    """
    found: list[NightColumn] = []
    for one in invocations:
        last = found[-1] if found else None
        if last is not None and _same_night(last, one):
            found[-1] = NightColumn(
                at=one.at,
                subject=one.subject,
                invocations=(*last.invocations, one.invocation),
                announced=last.announced | frozenset(one.announced),
            )
        else:
            found.append(
                NightColumn(at=one.at, subject=one.subject, invocations=(one.invocation,), announced=frozenset(one.announced))
            )
    gaps = _gaps(invocations, nightly, now=now) if nightly is not None and invocations else ()
    return tuple(sorted((*found, *gaps), key=lambda night: night.at, reverse=True))


def fold_gaps(columns: Sequence[NightColumn]) -> tuple[NightColumn, ...]:
    """Merge each long series of missed nightly runs into one column, so that it does not push results out of view."""
    found: list[NightColumn] = []
    for missing, several in groupby(columns, key=lambda night: night.missing):
        row = list(several)
        long = missing and len(row) > GAPS_SHOWN
        found += [structs.replace(row[0], missed=len(row))] if long else row
    return tuple(found)


def _same_night(night: NightColumn, one: PastInvocation) -> bool:
    """Return whether an invocation is another shard of a nightly run.

    Shards have the same subject, start close together and share no scenario. A scenario that was scheduled twice belongs to two
    nightly runs.
    """
    return night.subject == one.subject and night.at - one.at <= SHARDS_WITHIN.ns and night.announced.isdisjoint(one.announced)


def _gaps(invocations: Sequence[PastInvocation], nightly: Nightly, *, now: int) -> tuple[NightColumn, ...]:
    """Return a column for each scheduled nightly run since the oldest invocation that did not take place.

    A nightly run is missed if nothing ran before the next one was due.
    """
    came = [one.at for one in invocations if nightly.counts(one.subject)]
    oldest = invocations[-1].at
    missing: list[NightColumn] = []
    until = None
    asked = now
    while (due := expected(nightly, now=asked)) is not None and due > oldest and len(missing) < len(invocations) + 60:
        if not any(due <= at < (until or now + 1) for at in came):
            missing.append(NightColumn(at=due, subject=dict(nightly.subject), missed=1))
        until, asked = due, due + nightly.grace.ns - 1
    return tuple(missing)
