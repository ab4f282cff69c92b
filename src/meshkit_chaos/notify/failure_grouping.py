"""Grouping of many related failures into storms, each of which is reported in a single message.

Causes are grouped only within one invocation, kind and environment class: first by module, then by indicator, the largest group
first. The remaining causes are grouped by environment if there are enough of them, and they are neither a pass nor a fail or
cover at least half of the scenarios. If there are ``storm_at`` or more groups, they are merged into one for the environment.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from meshkit_chaos.notify.failure_signature import UNPROVEN_KINDS, Cause
from meshkit_chaos.notify.recurring_failure_history import Occurrence
from meshkit_chaos.scenario.owner_and_tag_matching import first_spellings, have_common_name, name_key


@dataclass(frozen=True, slots=True)
class Storm:
    """A group of related failures that is reported in one message. ``cause`` stands for all ``occurrences``."""

    cause: Cause
    occurrences: tuple[Occurrence, ...]


def group_into_storms(
    occurrences: Sequence[Occurrence], *, storm_at: int, totals: Counter[str]
) -> tuple[tuple[Storm, ...], tuple[Occurrence, ...]]:
    """Combine related failures into groups (storms), each of which is reported in a single message.

    Returns the groups, and the failures that are reported individually. ``storm_at`` is the size of the smallest group.
    ``totals`` counts the scenarios that ran in each environment class.
    """
    storms: list[Storm] = []
    alone: list[Occurrence] = []
    buckets: dict[tuple[str, str], list[Occurrence]] = {}
    for occurrence in sorted(occurrences, key=lambda one: one.cause.words):
        buckets.setdefault((occurrence.cause.kind, occurrence.cause.environment_class), []).append(occurrence)
    for (_, environment_class), bucket in sorted(buckets.items()):
        found, rest = _group_bucket(bucket, storm_at=storm_at, total=totals[environment_class])
        storms += found
        alone += rest
    return tuple(storms), tuple(alone)


def _group_bucket(bucket: list[Occurrence], *, storm_at: int, total: int) -> tuple[list[Storm], list[Occurrence]]:
    """Group failures of one kind and environment class by module, indicator or environment, for one message per group.

    Returns the groups (storms) and the ungrouped rest. ``storm_at`` is the size of the smallest group, and ``total`` is the
    number of scenarios that ran in the environment class.
    """
    storms: list[Storm] = []
    rest = bucket
    for attribute, values in (("module", modules_of), ("indicator", indicators_of)):
        while (largest := _largest_group(rest, values)) and len(largest[1]) >= storm_at:
            value, members = largest
            storms.append(_build_storm(f"{attribute} {value}", members))
            grouped = {one.cause for one in members}
            rest = [one for one in rest if one.cause not in grouped]
    if len(rest) >= storm_at and (rest[0].cause.kind in UNPROVEN_KINDS or 2 * _count_scenarios(rest) >= total):
        storms, rest = [*storms, _build_storm(_environment_label(rest), rest)], []
    if len(storms) >= storm_at:
        members = [one for storm in storms for one in storm.occurrences]
        storms = [_build_storm(_environment_label(members), members)]
    return storms, rest


def _largest_group(
    occurrences: Iterable[Occurrence], values: Callable[[Occurrence], Iterable[str]]
) -> tuple[str, list[Occurrence]] | None:
    """Return the largest group of failures that share an attribute value, such as a module name, with that value.

    ``values`` returns a failure's values of the attribute. Returns None if no failure has any.
    """
    groups: dict[str, list[Occurrence]] = {}
    pairs = [(value, occurrence) for occurrence in occurrences for value in values(occurrence)]
    spellings = first_spellings(sorted(value for value, _ in pairs))
    for value, occurrence in pairs:
        groups.setdefault(spellings[name_key(value)], []).append(occurrence)
    return max(sorted(groups.items()), key=lambda item: len(item[1]), default=None)


def modules_of(occurrence: Occurrence) -> tuple[str, ...]:
    """Return the distinct modules of the system under test that a failing scenario declares that it covers."""
    return tuple(first_spellings(occurrence.result.modules).values())


def indicators_of(occurrence: Occurrence) -> tuple[str, ...]:
    """Return the indicators on which a failure's objective was measured."""
    measured = (one for run in occurrence.result.runs for one in run.objectives if one.name == occurrence.cause.objective)
    return tuple(dict.fromkeys(one.indicator for one in measured if one.indicator))


def _environment_label(occurrences: Sequence[Occurrence]) -> str:
    """Return "environment CLASS", the label for a group of failures that share only their environment class."""
    return f"environment {occurrences[0].cause.environment_class}".rstrip()


def _count_scenarios(occurrences: Iterable[Occurrence]) -> int:
    """Count the distinct scenarios among these failures."""
    return len({one.cause.scenario for one in occurrences})


def _build_storm(shared: str, occurrences: Sequence[Occurrence]) -> Storm:
    """Build a group of related failures (storm) that is reported in one message.

    ``shared`` states what the failures have in common, such as "module leadership".
    """
    first = occurrences[0].cause
    cause = Cause(kind=first.kind, environment_class=first.environment_class, shared=shared)
    return Storm(cause, tuple(occurrences))


def belongs_to_storm(occurrence: Occurrence, storm: Cause) -> bool:
    """Return whether a failure fits an existing group of related failures (storm): same module, indicator or environment."""
    if (occurrence.cause.kind, occurrence.cause.environment_class) != (storm.kind, storm.environment_class):
        return False
    attribute, _, value = storm.shared.partition(" ")
    return attribute == "environment" or have_common_name(
        [value], {"module": modules_of, "indicator": indicators_of}[attribute](occurrence)
    )
