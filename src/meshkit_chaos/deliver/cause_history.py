"""How scenarios went before: the results of history around one invocation, and what they say of a cause.

Takes an invocation's results and a history; gives the causes that show in them (``Occurrence``), since when, how often, and
whether one is gone. Results that people invalidated are left out. Pure but for the questions to history, which are few.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import takewhile
from typing import Final

from msgspec import structs

from meshkit_chaos.deliver.branches import SHARED, is_default, is_release, tracked_branch
from meshkit_chaos.deliver.cause import UNPROVEN, Cause, CauseKind
from meshkit_chaos.gate.subject import same_commit
from meshkit_chaos.history.besides import besides
from meshkit_chaos.history.clusters import cluster_of, is_throwaway
from meshkit_chaos.history.model import Ask, HistoryReader, PastInvocation, PastScenario
from meshkit_chaos.slo import Duration

LINE_RESULTS: Final = 40
"""The number of newest results of a scenario on one branch that are read."""
ALL_RESULTS: Final = 60
"""The same for all branches together."""
GONE: Final = Duration.parse("7d")
"""A branch of a pull request without a run in this time counts as merged or abandoned, a cluster as retired."""


@dataclass(frozen=True, slots=True)
class Occurrence:
    """A cause that shows in one result. ``row``: how many results in a row, up to this one, proved nothing."""

    cause: Cause
    result: PastScenario
    row: int = 1

    def quiet(self, unproven_after: int) -> bool:
        """Whether it is too early for a message of its own, and only the summary mentions it."""
        return self.cause.kind in UNPROVEN and self.row < unproven_after


@dataclass(frozen=True, slots=True, kw_only=True)
class CauseHistory:
    """The results of one invocation among those before and after it. By scenario × class, newest first.

    ``kept``: branches that have nightlies. ``former``: scenarios by ids that they had before they were renamed; their results
    are here under the present id. ``cluster``: whose results these are; empty where they are everybody's.
    """

    invocation: PastInvocation
    results: tuple[PastScenario, ...]
    nightly: dict[str, str]
    kept: frozenset[str]
    former: dict[str, str]
    line: dict[tuple[str, str], tuple[PastScenario, ...]]
    every: dict[tuple[str, str], tuple[PastScenario, ...]]
    cluster: str = ""

    @property
    def branch(self) -> str:
        """The branch under which the causes of this invocation are reported."""
        if _is_of_tag(self.invocation):
            return SHARED
        return tracked_branch(self.invocation.subject.get("branch", ""), nightly=self.nightly, kept=self.kept)

    def evidence(self, cause: Cause, branch: str) -> tuple[PastScenario, ...]:
        """The results that say how a cause develops: those of its branch, or of all branches that are reported together."""
        return self.of(cause, line=branch != SHARED)

    def of(self, cause: Cause, *, line: bool = True) -> tuple[PastScenario, ...]:
        """All results of a cause's scenario and class; with ``line``, only those of the branch of this invocation."""
        return (self.line if line else self.every).get((cause.scenario, cause.environment_class), ())

    def before(self, cause: Cause) -> tuple[PastScenario, ...]:
        """The results to compare with: those of the branch. Where it is new, earlier nightlies; if none is known, any."""
        line = self.of(cause)
        if {one.invocation for one in line} - {self.invocation.invocation}:
            return line
        others = [one for one in self.of(cause, line=False) if self.nightly.items() <= one.subject.items()]
        return tuple(one for one in merged(line, others) if one.at <= self.invocation.at)


def cause_history(
    invocation: PastInvocation, results: Sequence[PastScenario], history: HistoryReader, *, nightly: dict[str, str]
) -> CauseHistory:
    """Ask history for what went before. The results that are given count instead of what history holds of this invocation.

    ``nightly``: pairs in the subject of a nightly; empty where nothing tells one. Where it ran in a cluster, only that
    cluster's results are read, unless it was made for this run.
    """
    found = _read(invocation, results, history, nightly=nightly, former=former_ids(results, history))
    if forgotten := _forgotten_renames(found, history):
        return _read(invocation, results, history, nightly=nightly, former=former_ids([*results, *forgotten], history))
    return found


def _forgotten_renames(around: CauseHistory, history: HistoryReader) -> list[PastScenario]:
    """Earlier results with a ``was`` that has since been removed from the file, unless the old id is in use again."""
    known = {*around.former, *(one.scenario for one in around.results), ""}
    newest = {one.was: one for one in reversed(merged(*around.line.values())) if one.was not in known}
    if not newest:
        return []
    branch = around.invocation.subject.get("branch", "")
    later = history.results(Ask(scenarios=tuple(sorted(newest)), subject={"branch": branch} if branch else {}, newest=1))
    reused = {one.scenario for one in later if one.at > newest[one.scenario].at}
    return [one for was, one in newest.items() if was not in reused]


def _read(
    invocation: PastInvocation,
    results: Sequence[PastScenario],
    history: HistoryReader,
    *,
    nightly: dict[str, str],
    former: dict[str, str],
) -> CauseHistory:
    branch = invocation.subject.get("branch", "")
    names = tuple(sorted({one.scenario for one in results} | former.keys()))
    cluster = cluster_of(invocation)
    if cluster and names and is_throwaway(invocation, history, Ask(scenarios=names, newest=LINE_RESULTS)):
        cluster = ""
    here = {"cluster": cluster} if cluster else {}

    def asked(count: int, **subject: str) -> list[PastScenario]:
        found = history.results(Ask(scenarios=names, subject=here | subject, newest=count)) if names else ()
        return renamed(found, former)

    every = asked(ALL_RESULTS)
    nights = asked(LINE_RESULTS, **nightly) if nightly else []
    line = asked(LINE_RESULTS, branch=branch) if branch else every
    own = asked(LINE_RESULTS, **{**nightly, "branch": branch}) if nightly and branch else []
    counting = tuple(one for one in results if one.counts)
    known = {branch_of(one) for one in (*every, *nights, *own) if _is_nightly(one, nightly)}
    return CauseHistory(
        invocation=invocation,
        results=counting,
        nightly=nightly,
        kept=frozenset(known | ({branch} if _is_nightly(invocation, nightly) else set())),
        former=former,
        cluster=cluster,
        line=_grouped((one for one in (*line, *own) if branch_of(one) == branch), invocation, counting),
        every=_grouped((*every, *nights), invocation, counting),
    )


def renamed(results: Iterable[PastScenario], former: dict[str, str]) -> list[PastScenario]:
    """Results under the ids that their scenarios have now."""
    return [structs.replace(one, scenario=former[one.scenario]) if one.scenario in former else one for one in results]


def former_ids(results: Sequence[PastScenario], history: HistoryReader) -> dict[str, str]:
    """By each id that a scenario had before, its present one, as far back as history knows."""
    present = {one.scenario for one in results}
    found: dict[str, str] = {}
    new = {one.was: one.scenario for one in results if one.was}
    while new := {was: now for was, now in new.items() if was not in found and was not in present}:
        found |= new
        older = history.results(Ask(scenarios=tuple(sorted(new)), newest=1, invalidated=True))
        new = {one.was: found[one.scenario] for one in older if one.was}
    return found


def _is_nightly(one: PastScenario | PastInvocation, nightly: dict[str, str]) -> bool:
    """Where nothing tells a nightly, none is one."""
    return bool(nightly) and nightly.items() <= one.subject.items()


def branch_of(result: PastScenario) -> str:
    return result.subject.get("branch", "")


def _grouped(
    found: Iterable[PastScenario], invocation: PastInvocation, own: Sequence[PastScenario]
) -> dict[tuple[str, str], tuple[PastScenario, ...]]:
    held = {(one.invocation, one.scenario): one for one in found if one.invocation != invocation.invocation}
    held |= {(one.invocation, one.scenario): one for one in own}
    groups: dict[tuple[str, str], list[PastScenario]] = {}
    for one in sorted(held.values(), key=lambda one: (one.at, one.invocation), reverse=True):
        groups.setdefault((one.scenario, one.environment_class), []).append(one)
    return {key: tuple(ones) for key, ones in groups.items()}


def causes_of(result: PastScenario) -> tuple[Cause, ...]:
    """The causes in a result: none in a pass, one for each missed objective in a failure, and one in anything else."""
    if result.verdict == "pass":
        return ()
    if result.verdict != "fail":
        return (_cause(result, _unproven(result)),)
    missed = [name for name, verdict in result.objectives.items() if verdict == "fail"]
    return tuple(_cause(result, "missed", objective=name) for name in sorted(missed) or [""])


def _cause(result: PastScenario, kind: CauseKind, *, objective: str = "") -> Cause:
    return Cause(kind=kind, environment_class=result.environment_class, scenario=result.scenario, objective=objective)


def _unproven(result: PastScenario) -> CauseKind:
    if result.verdict == "not-run":
        return "not-run"
    if not result.runs:
        return "missing"
    if all(run.outcome in ("aborted", "crashed") for run in result.runs):
        return "cut-short"
    return "invalid" if result.verdict == "invalid" else "no-evidence"


def occurrences(around: CauseHistory) -> tuple[Occurrence, ...]:
    """Everything that an invocation shows, unless a newer result of the same branch has already shown otherwise."""
    found: list[Occurrence] = []
    for result in sorted(around.results, key=lambda one: one.scenario):
        for cause in causes_of(result):
            line = _same_file(around.of(cause), result)
            if any(clean(one, cause) for one in line if _newer(one, result)) or _fixed_since(line, result, cause):
                continue
            found.append(Occurrence(cause, result, _row(line, result)))
    return tuple(found)


def _fixed_since(line: Sequence[PastScenario], result: PastScenario, cause: Cause) -> bool:
    """Whether a result only repeats the known failure of an older commit, which the branch's newest commit does not have."""
    if cause.kind in UNPROVEN or not (commit := result.subject.get("commit")):
        return False
    earlier = [one for one in line if _newer(result, one)]
    commits = list(dict.fromkeys(one.subject.get("commit") for one in reversed(earlier)))  # in the order of their first tests
    if not any(one.subject.get("commit") == commit and shows(one, cause) for one in earlier) or commits[-1] == commit:
        return False
    return clean(next(one for one in earlier if one.subject.get("commit") == commits[-1]), cause)


def _newer(one: PastScenario, than: PastScenario) -> bool:
    return (one.at, one.invocation) > (than.at, than.invocation)


def _row(line: Sequence[PastScenario], result: PastScenario) -> int:
    """How many results in a row, up to this one, proved nothing."""
    row = 0
    for one in line:
        if _newer(one, result):
            continue
        if one.verdict in ("pass", "fail"):
            break
        row += 1
    return max(row, 1)


def clean(result: PastScenario, cause: Cause) -> bool:
    """Whether a result is evidence that a cause is gone: its objective passed, or, if the result lacks that, the scenario.

    Of what proved nothing, a failure is evidence, too: it is another cause, and this one is over.
    """
    if cause.kind in UNPROVEN:
        return result.verdict in ("pass", "fail")
    if cause.objective in result.objectives:
        return result.objectives[cause.objective] == "pass"
    return result.verdict == "pass"


def shows(result: PastScenario, cause: Cause) -> bool:
    """Whether a result shows a cause; what proves nothing shows any that does not either."""
    shown = causes_of(result)
    return cause in shown or (cause.kind in UNPROVEN and any(one.kind in UNPROVEN for one in shown))


def clean_row(around: CauseHistory, members: Sequence[Cause], branch: str) -> int:
    """How many results in a row were clean of all members, since any of them was seen last. Of several members, the least.

    Only results of the ``branch`` count: another one that passes says nothing about it. Where it has nightlies, they count and
    nothing else. Branches that are reported together are judged by the nightlies of the default branch, or, if it has none, by
    those of other branches that are not release branches. A result that proves nothing ends the row, as a failure does.
    """
    return min((_clean_row_of(around, member, branch) for member in members), default=0)


def _clean_row_of(around: CauseHistory, member: Cause, branch: str) -> int:
    known = around.evidence(member, branch)
    if branch == SHARED and (_fails_only_there(around, known, member) or _fails_where_merged(around, known, member)):
        return 0
    if branch == SHARED and not around.nightly:
        known = _where_seen(around, known, member)
    last = next((one for one in known if shows(one, member)), None)
    nights = [one for one in known if _is_nightly(one, around.nightly)]
    strict = branch == SHARED and around.nightly
    if strict:  # a release branch that passes may never have had the change
        nights = [one for one in nights if not is_release(branch_of(one), around.nightly)]
        nights = [one for one in nights if is_default(branch_of(one), around.nightly)] or nights
    counting = _without_older_builds(nights if nights or strict else known, last if branch != SHARED else None, known)
    showing = {_file_of(one): one for one in known if shows(one, member) and one.at > around.invocation.at - GONE.ns}
    lines = [_same_file(counting, one) for one in showing.values()] or [counting]
    return min(len(_leading_clean(line, member, after=last)) for line in lines)


def _fails_only_there(around: CauseHistory, known: Sequence[PastScenario], member: Cause) -> bool:
    """Whether the newest tag, or an active pull request, has a cause that no other branch had. Their passes do not end it."""
    newest: dict[str, PastScenario] = {}
    recovered: dict[str, int] = {}
    for one in known:
        if _is_of_tag(one):
            newest.setdefault("", one)
        elif is_release(branch_of(one), around.nightly):
            continue  # a pull request does not inherit the failures of a release branch
        elif tracked_branch(branch_of(one), nightly=around.nightly, kept=around.kept) != SHARED:
            if shows(one, member):  # what failed after this branch had recovered is not explained by it
                since = recovered.get(branch_of(one))
                return since is not None and any(shows(other, member) and other.at > since for other in newest.values())
            if clean(one, member):
                recovered[branch_of(one)] = one.at
        elif one.at > around.invocation.at - GONE.ns:
            newest.setdefault(branch_of(one), one)
    return any(shows(one, member) for one in newest.values())


def _fails_where_merged(around: CauseHistory, known: Sequence[PastScenario], member: Cause) -> bool:
    """Whether an active branch with causes of its own has not passed since it showed the cause. The change may be there."""
    newest: dict[str, PastScenario] = {}
    for one in known:
        own = tracked_branch(branch_of(one), nightly=around.nightly, kept=around.kept) != SHARED and not _is_of_tag(one)
        if own and one.at > around.invocation.at - GONE.ns and (shows(one, member) or clean(one, member)):
            newest.setdefault(branch_of(one), one)
    return any(shows(one, member) for one in newest.values())


def _is_of_tag(one: PastScenario | PastInvocation) -> bool:
    return "tag" in one.subject and not one.subject.get("branch")


def _without_older_builds(
    results: Sequence[PastScenario], failure: PastScenario | None, known: Sequence[PastScenario]
) -> Sequence[PastScenario]:
    """A commit that was tested before the failing one first was, as when somebody bisects, cannot have the fix."""
    if failure is None or not (commit := failure.subject.get("commit")):
        return results
    first = min(one.at for one in known if one.subject.get("commit") == commit)
    older = {one.subject.get("commit") for one in known if one.at < first} - {None}
    return [one for one in results if one.subject.get("commit") not in older or not _newer(one, failure)]


def passes_before(around: CauseHistory, occurrence: Occurrence) -> int:
    """How many results of the branch in a row passed, right before a cause showed."""
    line = _same_file(around.of(occurrence.cause), occurrence.result)
    earlier = (one for one in line if _newer(occurrence.result, one))
    return sum(1 for _ in takewhile(lambda one: one.verdict == "pass", earlier))


def _same_file(results: Sequence[PastScenario], result: PastScenario) -> Sequence[PastScenario]:
    """Without the results of other files that have the same id at the same commit. A file that was moved stays one line."""
    own = {one.subject.get("commit") for one in (result, *results) if _file_of(one) == _file_of(result)} - {None}
    others = {_file_of(one) for one in results if one.subject.get("commit") in own} - {_file_of(result), ""}
    return [one for one in results if _file_of(one) not in others] if _file_of(result) else results


def _file_of(result: PastScenario) -> str:
    """Empty if an earlier version indexed the result."""
    return result.context.file.removeprefix("./") if result.context.settings else ""


def _where_seen(around: CauseHistory, known: Sequence[PastScenario], member: Cause) -> tuple[PastScenario, ...]:
    """Of branches that are reported together, the results of those that showed it; only of those that still do, if any does.

    One on which nothing was run for a while is gone, and where all are gone any branch counts.
    """
    newest: dict[str, PastScenario] = {}
    seen: set[str] = set()
    for one in known:
        name = branch_of(one)
        if tracked_branch(name, nightly=around.nightly, kept=around.kept) == SHARED:
            newest.setdefault(name, one)
            seen |= {name} if shows(one, member) else set()
    there = {name for name in seen if newest[name].at > around.invocation.at - GONE.ns}
    broken = tuple(newest[name] for name in there if not clean(newest[name], member))
    return broken or tuple(one for one in known if branch_of(one) in there or not there)


def same_build(one: PastScenario, other: PastScenario) -> bool:
    """Whether two results tested the same binaries with the same settings.

    Different commits are one build only if the environment declares the binaries: an interpreter or a third-party server stays
    the same while a commit fixes its script or its configuration.
    """
    if one.context.settings and other.context.settings and one.context.settings != other.context.settings:
        return False
    bytes_of = [
        {digest for run in result.runs if not run.simulated for digest in run.binaries.values()} for result in (one, other)
    ]
    commits = [result.subject.get("commit", "") for result in (one, other)]
    if not all(bytes_of):
        return same_commit(*commits)
    declared = all(any(run.executables for run in result.runs) for result in (one, other))
    return bytes_of[0] == bytes_of[1] and (declared or not all(commits) or same_commit(*commits))


def passed_since(result: PastScenario, later: Iterable[PastScenario]) -> PastScenario | None:
    """The first pass of the same build in the same cluster after a result that is none: the build is not steady."""
    there = (one for one in later if cluster_of(one) == cluster_of(result))
    passes = [one for one in there if one.verdict == "pass" and one.counts and _newer(one, result) and same_build(one, result)]
    return min(passes, key=lambda one: (one.at, one.invocation), default=None)


def _leading_clean(results: Iterable[PastScenario], cause: Cause, *, after: PastScenario | None) -> list[PastScenario]:
    found: list[PastScenario] = []
    for one in results:
        if not clean(one, cause) or (after is not None and not _newer(one, after)):
            break
        found.append(one)
    return found


def merged(*several: Sequence[PastScenario]) -> list[PastScenario]:
    """Several lists of results as one, newest first, each once."""
    once = {(one.invocation, one.scenario): one for results in several for one in results}
    return sorted(once.values(), key=lambda one: (one.at, one.invocation), reverse=True)


@dataclass(frozen=True, slots=True, kw_only=True)
class Since:
    """Since when a cause shows on a branch: in ``bad`` of the ``looked`` results since then.

    ``last_good`` is the newest clean result before; None where none is known. ``besides``: what else than the commit changed
    between it and the first bad one.
    """

    first_bad: PastScenario
    last_good: PastScenario | None
    bad: int
    looked: int
    besides: tuple[str, ...] = ()


def since(line: Sequence[PastScenario], result: PastScenario, cause: Cause) -> Since:
    """Walk back from a result that shows a cause, to the newest one before it that was clean. ``line`` is newest first."""
    first_bad, bad, looked = result, 0, 0
    for place, one in enumerate(line):
        if _newer(one, result):
            continue
        if clean(one, cause):
            changed = besides(one, first_bad, earlier=next(iter(line[place + 1 :]), None))
            return Since(first_bad=first_bad, last_good=one, bad=bad, looked=looked, besides=changed)
        looked += 1
        if shows(one, cause):
            first_bad, bad = one, bad + 1
    return Since(first_bad=first_bad, last_good=None, bad=max(bad, 1), looked=max(looked, 1))
