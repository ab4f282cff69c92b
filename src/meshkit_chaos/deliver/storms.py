"""Grouping of many related failures into storms, each of which is reported in a single message.

Causes are grouped only within one invocation, kind and environment class: first by module, then by indicator, the largest group
first. The remaining causes are grouped by environment if there are enough of them, and they prove nothing or cover at least
half of the scenarios. If there are ``storm_at`` or more groups, they are merged into one for the environment.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from meshkit_chaos.deliver.cause import UNPROVEN, Cause
from meshkit_chaos.deliver.cause_history import Occurrence
from meshkit_chaos.scenario.names import any_same, name_key, one_spelling


@dataclass(frozen=True, slots=True)
class Storm:
    """A group of related failures that is reported in one message. ``cause`` stands for all ``occurrences``."""

    cause: Cause
    occurrences: tuple[Occurrence, ...]


def rolled_up(
    occurrences: Sequence[Occurrence], *, storm_at: int, scenarios: Counter[str]
) -> tuple[tuple[Storm, ...], tuple[Occurrence, ...]]:
    """Group related failures into storms. Return the storms, and the failures that are reported individually.

    ``storm_at`` is the smallest group. ``totals`` counts the scenarios that ran in each environment class.
    """
    storms: list[Storm] = []
    alone: list[Occurrence] = []
    buckets: dict[tuple[str, str], list[Occurrence]] = {}
    for occurrence in sorted(occurrences, key=lambda one: one.cause.words):
        buckets.setdefault((occurrence.cause.kind, occurrence.cause.environment_class), []).append(occurrence)
    for (_, environment_class), bucket in sorted(buckets.items()):
        found, rest = _bucket(bucket, storm_at=storm_at, of=scenarios[environment_class])
        storms += found
        alone += rest
    return tuple(storms), tuple(alone)


def _bucket(bucket: list[Occurrence], *, storm_at: int, of: int) -> tuple[list[Storm], list[Occurrence]]:
    """Group failures of one kind and environment class into storms. Return the storms and the ungrouped rest."""
    storms: list[Storm] = []
    rest = bucket
    for what, values in (("module", modules), ("indicator", indicators)):
        while (largest := _largest(rest, values)) and len(largest[1]) >= storm_at:
            value, members = largest
            storms.append(_storm(f"{what} {value}", members))
            taken = {one.cause for one in members}
            rest = [one for one in rest if one.cause not in taken]
    if len(rest) >= storm_at and (rest[0].cause.kind in UNPROVEN or 2 * _scenarios(rest) >= of):
        storms, rest = [*storms, _storm(_environment(rest), rest)], []
    if len(storms) >= storm_at:
        members = [one for storm in storms for one in storm.occurrences]
        storms = [_storm(_environment(members), members)]
    return storms, rest


def _largest(
    occurrences: Iterable[Occurrence], values: Callable[[Occurrence], Iterable[str]]
) -> tuple[str, list[Occurrence]] | None:
    """Return the value that the most failures share, together with those failures, or None if none has a value."""
    groups: dict[str, list[Occurrence]] = {}
    held = [(value, occurrence) for occurrence in occurrences for value in values(occurrence)]
    written = one_spelling(sorted(value for value, _ in held))
    for value, occurrence in held:
        groups.setdefault(written[name_key(value)], []).append(occurrence)
    return max(sorted(groups.items()), key=lambda item: len(item[1]), default=None)


def modules(occurrence: Occurrence) -> tuple[str, ...]:
    """Return the distinct modules that a failing scenario covers."""
    return tuple(one_spelling(occurrence.result.modules).values())


def indicators(occurrence: Occurrence) -> tuple[str, ...]:
    """Return the indicators on which a failure's objective was measured."""
    measured = (one for run in occurrence.result.runs for one in run.objectives if one.name == occurrence.cause.objective)
    return tuple(dict.fromkeys(one.indicator for one in measured if one.indicator))


def _environment(occurrences: Sequence[Occurrence]) -> str:
    """Return "environment CLASS", the label of a storm whose failures share only their environment class."""
    return f"environment {occurrences[0].cause.environment_class}".rstrip()


def _scenarios(occurrences: Iterable[Occurrence]) -> int:
    """Count the distinct scenarios among these failures."""
    return len({one.cause.scenario for one in occurrences})


def _storm(shared: str, members: Sequence[Occurrence]) -> Storm:
    """Build a storm from failures that have ``shared`` in common, such as "module leadership"."""
    first = members[0].cause
    cause = Cause(kind=first.kind, environment_class=first.environment_class, shared=shared)
    return Storm(cause, tuple(members))


def belongs(occurrence: Occurrence, storm: Cause) -> bool:
    """Return whether a failure has the module, indicator or environment that an existing storm shares."""
    if (occurrence.cause.kind, occurrence.cause.environment_class) != (storm.kind, storm.environment_class):
        return False
    what, _, value = storm.shared.partition(" ")
    return what == "environment" or any_same([value], {"module": modules, "indicator": indicators}[what](occurrence))
