"""Counting of override renewals, from every override that was ever in the file.

Earlier versions of the file come from the log and the protected branch, so neither deleting entries nor force-pushing the
branch resets the count. A renewal has the same scenario, objective and branch, and is created within 90 days after the previous
override expires. An override that names no protected branch matches any branch.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Final

from msgspec import structs

from meshkit_chaos.gate.overrides.model import MAX_OVERRIDE_DURATION, Override, OverrideRecord, Overrides
from meshkit_chaos.history.projects.identity import Project, area_of

if TYPE_CHECKING:
    from meshkit_chaos.gate.log.audit import LogEntry

MAX_RENEWAL_GAP: Final = MAX_OVERRIDE_DURATION
"""An override that is created longer than this after the previous one expired is not a renewal."""

OverridesSnapshot = tuple[OverrideRecord, ...]
"""The overrides that the file contained at one time."""


def snapshot_overrides(file: Overrides) -> OverridesSnapshot:
    """Summarise the current entries of an overrides file for counting renewals."""
    return tuple(
        OverrideRecord(
            scenario=one.scenario,
            objective=one.objective,
            digest=one.digest,
            branch=one.subject.get("branch", ""),
            created=one.created,
            expires=one.expires,
            pipeline_run=_identify_pipeline_run(one),
        )
        for one in file.entries
    )


def _identify_pipeline_run(entry: Override) -> str:
    """Return a key for an override's build and the CI run whose URL or number ends its approval record, or else ""."""
    run = entry.proof.reference.rpartition(" ")[2]
    return f"{run} {sorted(entry.subject.items())}" if entry.proof.kind == "environment" and run[-1:].isdigit() else ""


def snapshots_from_log(entries: Iterable[LogEntry], project: Project) -> tuple[OverridesSnapshot, ...]:
    """Return the overrides that each logged decision of a project saw, oldest first.

    Overrides from an unprotected source never counted, and are skipped. The log records no branch and no expiry, so each
    override is assumed to apply to any branch and to last as long as possible.
    """
    return tuple(
        tuple(
            OverrideRecord(
                scenario=str(use.get("scenario")),
                objective=str(use.get("objective")),
                digest=str(use.get("digest") or use.get("id")),
                created=entry.at,
                expires=entry.at + MAX_OVERRIDE_DURATION.ns,
            )
            for use in entry.mappings("overrides")
            if use.get("refusal") not in ("unprotected", "tested-commit")
        )
        for entry in entries
        if entry.kind == "decision" and _is_of_project(entry, project)
    )


def _is_of_project(entry: LogEntry, project: Project) -> bool:
    """Return whether a logged decision belongs to a project. One that names no project belongs to every project."""
    owner = entry.body.get("project")
    if not isinstance(owner, dict):
        return True
    logged = Project(
        name=str(owner.get("name", "")), repository=str(owner.get("repository", "")), folder=str(owner.get("folder", ""))
    )
    return area_of(project, [logged]) is not None


def _accept_any_branch(name: str) -> bool:
    """Return True for every branch name. This is the default test of whether a branch is protected."""
    del name
    return True


def with_renewals(
    file: Overrides,
    *sources: Sequence[OverridesSnapshot],
    used: Sequence[Sequence[OverridesSnapshot]] = (),
    protects: Callable[[str], bool] = _accept_any_branch,
) -> Overrides:
    """Return the gate overrides with the number of times that each was renewed, and all that the file ever contained.

    ``sources``: earlier versions of the file from git, oldest first. ``used``: the versions that past decisions saw, which show
    when an entry was used, but not when it was written. ``protects``: whether a branch is a release line, rather than a new
    name for one.
    """
    known: dict[str, OverrideRecord] = {}
    for state in (snapshot_overrides(file), *(state for states in (*sources, *used) for state in states)):
        for record in state:
            known.setdefault(record.digest, record if protects(record.branch) else structs.replace(record, branch=""))
    in_git = {record.digest for states in sources for state in (*states, snapshot_overrides(file)) for record in state}
    entries = []
    for index, entry in enumerate(file.entries):
        before = {other.digest for number, other in enumerate(file.entries) if (other.created, number) < (entry.created, index)}
        before |= {record.digest for states in sources for state in _snapshots_before(states, entry.digest) for record in state}
        before |= {
            record.digest for states in used for state in _snapshots_before(states, entry.digest) for record in state
        } - in_git
        earlier = (known[digest] for digest in before - {entry.digest})
        entries.append(structs.replace(entry, renewal=_count_renewals(known[entry.digest], earlier)))
    return structs.replace(file, entries=tuple(entries), seen=tuple(known.values()))


def count_renewals_across_renames(
    file: Overrides, names: Mapping[str, Sequence[str]], successors: Callable[[str, str], Iterable[str]]
) -> Overrides:
    """Return the overrides file with renewal counts that include overrides under other ids of a scenario or objective.

    ``successors`` takes a scenario and an objective, and returns the ids that the objective may have been renamed to.
    """
    renamed = [
        structs.replace(one, scenario=name) for name, others in names.items() for one in file.seen if one.scenario in others
    ]
    renamed += [
        structs.replace(one, objective=objective)
        for one in (*file.seen, *renamed)
        for objective in successors(one.scenario, one.objective)
    ]
    if not renamed:
        return file
    seen = (*file.seen, *renamed)

    def recount(entry: Override) -> Override:
        """Return the override with its renewal count raised to include other ids of its scenario or objective."""
        own = next((one for one in file.seen if one.digest == entry.digest), None)
        place = {one.digest: number for number, one in enumerate(file.entries)}
        order = (entry.created, place[entry.digest])
        earlier = (one for one in seen if (one.created, place.get(one.digest, -1)) < order)
        return entry if own is None else structs.replace(entry, renewal=max(entry.renewal, _count_renewals(own, earlier)))

    return structs.replace(file, entries=tuple(map(recount, file.entries)), seen=seen)


def needs_second_approver(file: Overrides, scenario: str, objective: str, *, branch: str, now: int) -> bool:
    """Return whether a new override for this objective would be a renewal that needs a second approver."""
    candidate = OverrideRecord(scenario=scenario, objective=objective, digest="", branch=branch, created=now, expires=now)
    return _count_renewals(candidate, file.seen) >= SECOND_APPROVER_FROM


SECOND_APPROVER_FROM: Final = 2
"""The renewal from which one approver is no longer enough."""


def _count_renewals(entry: OverrideRecord, earlier: Iterable[OverrideRecord]) -> int:
    """Count how often a gate override has been renewed.

    This is the number of earlier overrides for the same scenario and objective that lead up to it without a long gap.
    """
    same = (previous for previous in earlier if (previous.scenario, previous.objective) == (entry.scenario, entry.objective))
    chain = [previous for previous in same if not previous.branch or not entry.branch or previous.branch == entry.branch]
    began, counted = entry.created, set[str]()
    for previous in sorted(chain, key=lambda previous: previous.expires, reverse=True):
        if previous.expires + MAX_RENEWAL_GAP.ns < began:
            break
        began = min(began, previous.created)
        counted.add(previous.pipeline_run or previous.digest)
    return len(counted - {entry.pipeline_run})


def _snapshots_before(snapshots: Sequence[OverridesSnapshot], digest: str) -> Sequence[OverridesSnapshot]:
    """Return the snapshots from before the override with this digest first appeared."""
    return snapshots[
        : next((index for index, state in enumerate(snapshots) if any(one.digest == digest for one in state)), len(snapshots))
    ]
