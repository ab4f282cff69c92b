"""Counting of override renewals, from every override that was ever in the file.

Earlier versions of the file come from the log and the protected branch, so neither deleting entries nor force-pushing the
branch resets the count. A renewal has the same scenario, objective and branch, and is created within 90 days after the previous
override expires. An override that names no protected branch matches any branch.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Final

from msgspec import structs

from meshkit_chaos.gate.overrides import LONGEST_OVERRIDE, Override, Overrides, Written

if TYPE_CHECKING:
    from meshkit_chaos.gate.log import LogEntry

APART: Final = LONGEST_OVERRIDE
"""An override that is created longer than this after the previous one expired is not a renewal."""

State = tuple[Written, ...]
"""The overrides that the file contained at one time."""


def state_of(file: Overrides) -> State:
    """Summarise the current entries of an overrides file for counting renewals."""
    return tuple(
        Written(
            scenario=one.scenario,
            objective=one.objective,
            digest=one.digest,
            branch=one.subject.get("branch", ""),
            created=one.created,
            expires=one.expires,
        )
        for one in file.entries
    )


def logged_states(entries: Iterable[LogEntry]) -> tuple[State, ...]:
    """Return the overrides that each logged decision saw, oldest first.

    Overrides from an unprotected source never counted, and are skipped. The log records no branch and no expiry, so each
    override is assumed to apply to any branch and to last as long as possible.
    """
    return tuple(
        tuple(
            Written(
                scenario=str(use.get("scenario")),
                objective=str(use.get("objective")),
                digest=str(use.get("digest") or use.get("id")),
                created=entry.at,
                expires=entry.at + LONGEST_OVERRIDE.ns,
            )
            for use in entry.mappings("overrides")
            if use.get("refusal") not in ("unprotected", "tested-commit")
        )
        for entry in entries
        if entry.kind == "decision"
    )


def _any_branch(name: str) -> bool:
    del name
    return True


def with_renewals(
    file: Overrides,
    *sources: Sequence[State],
    used: Sequence[Sequence[State]] = (),
    protects: Callable[[str], bool] = _any_branch,
) -> Overrides:
    """Return the overrides file with each entry's renewal count, and with all overrides that it ever contained.

    ``sources``: earlier snapshots from git, oldest first. ``used``: snapshots from decisions, which show when an entry was
    used, but not when it was written. ``protects``: whether a branch is a release line, rather than a new name for one.
    """
    known: dict[str, Written] = {}
    for state in (state_of(file), *(state for states in (*sources, *used) for state in states)):
        for one in state:
            known.setdefault(one.digest, one if protects(one.branch) else structs.replace(one, branch=""))
    in_git = {one.digest for states in sources for state in (*states, state_of(file)) for one in state}
    entries = []
    for place, entry in enumerate(file.entries):
        before = {other.digest for number, other in enumerate(file.entries) if (other.created, number) < (entry.created, place)}
        before |= {one.digest for states in sources for state in _until(states, entry.digest) for one in state}
        before |= {one.digest for states in used for state in _until(states, entry.digest) for one in state} - in_git
        earlier = (known[digest] for digest in before - {entry.digest})
        entries.append(structs.replace(entry, renewal=_renewed(known[entry.digest], earlier)))
    return structs.replace(file, entries=tuple(entries), seen=tuple(known.values()))


def across_renames(file: Overrides, names: Mapping[str, Sequence[str]]) -> Overrides:
    """Return the overrides file with renewal counts that include overrides under a scenario's other ids."""
    more = [
        structs.replace(one, scenario=name) for name, others in names.items() for one in file.seen if one.scenario in others
    ]
    if not more:
        return file
    seen = (*file.seen, *more)

    def recounted(entry: Override) -> Override:
        """Return the override with its renewal count raised to include other ids of its scenario."""
        own = next((one for one in file.seen if one.digest == entry.digest), None)
        place = {one.digest: number for number, one in enumerate(file.entries)}
        order = (entry.created, place[entry.digest])
        earlier = (one for one in seen if (one.created, place.get(one.digest, -1)) < order)
        return entry if own is None else structs.replace(entry, renewal=max(entry.renewal, _renewed(own, earlier)))

    return structs.replace(file, entries=tuple(map(recounted, file.entries)), seen=seen)


def needs_second(file: Overrides, scenario: str, objective: str, *, branch: str, now: int) -> bool:
    """Return whether a new override for this objective would be a renewal that needs a second approver."""
    fresh = Written(scenario=scenario, objective=objective, digest="", branch=branch, created=now, expires=now)
    return _renewed(fresh, file.seen) >= MOST_ALONE


MOST_ALONE: Final = 2
"""The renewal from which one approver is no longer enough."""


def _renewed(entry: Written, earlier: Iterable[Written]) -> int:
    """Count the earlier overrides of the same objective that precede an entry in a chain without a long gap."""
    same = (one for one in earlier if (one.scenario, one.objective) == (entry.scenario, entry.objective))
    row = [one for one in same if not one.branch or not entry.branch or one.branch == entry.branch]
    began, count = entry.created, 0
    for one in sorted(row, key=lambda one: one.expires, reverse=True):
        if one.expires + APART.ns < began:
            break
        began, count = min(began, one.created), count + 1
    return count


def _until(states: Sequence[State], own: str) -> Sequence[State]:
    """Return the snapshots from before the override with this digest first appeared."""
    return states[: next((place for place, state in enumerate(states) if any(one.digest == own for one in state)), len(states))]
