"""Grouping of failures that share a cause into storms, each of which is reported in a single message and ticket.

Missed objectives share a cause if the same indicator measured them. Results without a verdict do if they are of the same kind,
because they usually come from the environment. A module is only a label, so it groups nothing.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from meshkit_chaos.notify.failure_signature import UNPROVEN_KINDS, Cause
from meshkit_chaos.notify.recurring_failure_history import Occurrence


@dataclass(frozen=True, slots=True)
class Storm:
    """A group of related failures that is reported in one message. ``cause`` stands for all ``occurrences``."""

    cause: Cause
    occurrences: tuple[Occurrence, ...]


def group_into_storms(occurrences: Sequence[Occurrence], *, storm_at: int) -> tuple[tuple[Storm, ...], tuple[Occurrence, ...]]:
    """Return the groups of at least ``storm_at`` failures that share a cause, and the failures that are reported alone."""
    groups: dict[Cause, list[Occurrence]] = {}
    for occurrence in sorted(occurrences, key=lambda one: one.cause.words):
        groups.setdefault(_shared_cause(occurrence), []).append(occurrence)
    storms = {cause: Storm(cause, tuple(group)) for cause, group in groups.items() if cause.storm and len(group) >= storm_at}
    return tuple(storms.values()), tuple(one for cause, group in groups.items() if cause not in storms for one in group)


def belongs_to_storm(occurrence: Occurrence, storm: Cause) -> bool:
    """Return whether a failure has the cause that an existing group of failures shares."""
    return _shared_cause(occurrence) == storm


def _shared_cause(occurrence: Occurrence) -> Cause:
    """Return the cause of the storm that a failure would belong to. Its ``shared`` is empty if there can be none."""
    cause = occurrence.cause
    if cause.kind in UNPROVEN_KINDS:
        shared = f"environment {cause.environment_class}".rstrip()
    else:
        measured = (one for run in occurrence.result.runs for one in run.objectives if one.name == cause.objective)
        shared = next((f"indicator {one.indicator}" for one in measured if one.indicator), "")
    return Cause(kind=cause.kind, environment_class=cause.environment_class, shared=shared)
