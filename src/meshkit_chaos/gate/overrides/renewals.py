"""Counting of override renewals, from every override that was ever in the file.

Earlier versions of the file come from the log and the protected branch, so neither deleting entries nor force-pushing the
branch resets the count. A renewal has the same scenario, objective and branch, and is created within 90 days after the previous
override expires. An override that names no protected branch matches any branch.
"""

import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Final

from msgspec import structs

from meshkit_chaos.gate.overrides.model import MAX_OVERRIDE_DURATION, Override, OverrideRecord, Overrides, has_second_approver
from meshkit_chaos.history.projects.identity import Project, area_of
lazy from meshkit_chaos.gate.log.audit import LogEntry

SECOND_APPROVER_FROM: Final = 2
"""The renewal from which one approver is no longer enough."""

Timeline = Iterable[Iterable[Override | OverrideRecord]]
"""The overrides in each version of the file, or in each past decision, oldest first."""


def with_history(
    file: Overrides, written: Sequence[Timeline] = (), used: Sequence[Timeline] = (), protects: Callable[[str], bool] = bool
) -> Overrides:
    """Return the file with every override that it ever had. ``protects``: whether a branch has a count of its own."""
    current = [[entry] for entry in sorted(file.entries, key=lambda entry: entry.created)]
    seen: dict[str, OverrideRecord] = {}
    for line, timeline in enumerate((current, *written, *used)):
        for position, entry in ((position, entry) for position, entries in enumerate(timeline) for entry in entries):
            record = seen.get(entry.digest) or seen.setdefault(entry.digest, _summarise(entry, protects))
            (record.written if line <= len(written) else record.used).setdefault(line, position)
    return structs.replace(file, seen=tuple(seen.values()))


def _summarise(entry: Override | OverrideRecord, protects: Callable[[str], bool]) -> OverrideRecord:
    if isinstance(entry, OverrideRecord):
        return structs.replace(entry, written={}, used={})
    branch, run = entry.subject.get("branch", ""), entry.proof.reference.rpartition(" ")[2]
    is_of_pipeline = entry.proof.kind == "environment" and run[-1:].isdigit()  # the record ends in the run's URL or number
    return OverrideRecord(
        scenario=entry.scenario,
        objective=entry.objective,
        digest=entry.digest,
        branch=branch if protects(branch) else "",
        created=entry.created,
        expires=entry.expires,
        pipeline_run=f"{run} {sorted(entry.subject.items())}" if is_of_pipeline else "",
    )


def list_logged_overrides(entries: Iterable[LogEntry], project: Project) -> Iterator[list[OverrideRecord]]:
    """Yield the overrides from a protected source that each logged decision of a project saw, oldest first.

    The log records no branch and no expiry, so each override is assumed to apply to any branch and to last as long as possible.
    """
    for entry in (entry for entry in entries if entry.kind == "decision" and _is_of_project(entry, project)):
        yield [
            OverrideRecord(
                scenario=str(use.get("scenario")),
                objective=str(use.get("objective")),
                digest=str(use.get("digest") or use.get("id")),
                created=entry.at,
                expires=entry.at + MAX_OVERRIDE_DURATION.ns,
            )
            for use in entry.mappings("overrides")
            if use.get("refusal") not in ("unprotected", "tested-commit")
        ]


def _is_of_project(entry: LogEntry, project: Project) -> bool:
    """A decision that names no project belongs to every project."""
    if not isinstance(owner := entry.body.get("project"), dict):
        return True
    name, repository, folder = (str(owner.get(key, "")) for key in ("name", "repository", "folder"))
    return area_of(project, [Project(name=name, repository=repository, folder=folder)]) is not None


def with_renames(file: Overrides, names: Mapping[str, Sequence[str]], successors: Callable[[str, str], set[str]]) -> Overrides:
    """Count each override under the other ``names`` of its scenario too, and under the ``successors`` of its objective."""
    seen = [*file.seen]
    seen += [structs.replace(one, scenario=name) for name in names for one in seen if one.scenario in names[name]]
    seen += [structs.replace(one, objective=name) for one in seen for name in successors(one.scenario, one.objective)]
    return structs.replace(file, seen=tuple(seen))


def count_renewals(file: Overrides, entry: Override) -> int:
    """Return the number of earlier overrides that an entry of the file renews."""
    own = next((record for record in file.seen if record.digest == entry.digest), None)
    return _count_chain(own, file.seen) if own else 0


def lacks_second_approver(file: Overrides, entry: Override) -> bool:
    return not has_second_approver(entry) and count_renewals(file, entry) >= SECOND_APPROVER_FROM


def needs_second_approver(file: Overrides, scenario: str, objective: str, *, branch: str, now: int) -> bool:
    """Return whether a new override for this objective would need a second approver."""
    candidate = OverrideRecord(scenario=scenario, objective=objective, digest="", branch=branch, created=now, expires=now)
    return _count_chain(candidate, file.seen) >= SECOND_APPROVER_FROM


def _count_chain(entry: OverrideRecord, seen: Iterable[OverrideRecord]) -> int:
    """Count the earlier overrides for the same objective that lead up to an entry without a long gap."""
    same = (other for other in seen if (other.scenario, other.objective) == (entry.scenario, entry.objective))
    chain = [other for other in same if _precedes(other, entry) and (not entry.branch or other.branch in ("", entry.branch))]
    began, counted = entry.created, set[str]()
    for previous in sorted(chain, key=lambda previous: previous.expires, reverse=True):
        if previous.expires + MAX_OVERRIDE_DURATION.ns < began:
            break
        began = min(began, previous.created)
        counted.add(previous.pipeline_run or previous.digest)
    return len(counted - {entry.pipeline_run})


def _precedes(other: OverrideRecord, entry: OverrideRecord) -> bool:
    theirs, own = (other.written, entry.written) if other.written else (other.used, entry.used)
    return any(position < own.get(line, math.inf) for line, position in theirs.items())
