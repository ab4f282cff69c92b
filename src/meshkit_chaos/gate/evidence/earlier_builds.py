"""Loads results of earlier builds: the failures that a build contains (rule 6), and the passes that end a known failure."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

from msgspec import structs

from meshkit_chaos.base.errors import ChaosError
from meshkit_chaos.environments.tested_files.content import declarations_of
from meshkit_chaos.environments.tested_files.declarations import is_never_system, matches
from meshkit_chaos.gate.decision.cases import Case
from meshkit_chaos.gate.decision.changes import find_carriers, is_merged
from meshkit_chaos.gate.decision.lapses import check_failing_nights, find_first_pass
from meshkit_chaos.gate.decision.recent_failures import start_of_counted_nights
from meshkit_chaos.gate.evidence.results import examine
from meshkit_chaos.gate.evidence.sources import Sources, newest_first
from meshkit_chaos.history.files.bundles import commit_key
from meshkit_chaos.history.files.changes import FOLDER, Change, Diff, changed_commit_key, decode_change
from meshkit_chaos.history.importing.changes import read_change, read_commit_diffs
from meshkit_chaos.history.model import PastScenario, ResultQuery
from meshkit_chaos.history.timeline import branch_of, commit_hash_of, is_same_commit
from meshkit_chaos.history.views.injection_windows import distinct_windows
from meshkit_chaos.verdict.tested_files import find_undeclared


def with_earlier_builds(sources: Sources, case: Case, failures: Sequence[PastScenario]) -> Case:
    """Add the recent failures of earlier builds to a case, and their results. ``failures`` are those of any build."""
    limit, since = case.requirement.failures, start_of_counted_nights(case.requirement, sources.now)
    query = ResultQuery(scenarios=case.ids, since=since, invalidated=True)
    failures = newest_first((*failures, *sources.load(structs.replace(query, verdicts=("fail",))))) if limit else failures
    recent = [one for one in failures if one.at >= since and (limit or any(distinct_windows([one])))]
    if not (recent := [failure for failure in recent if not sources.subject.is_concerned_by(failure)]):
        return case
    results = [result for result in sources.load(query) if _has_tested_its_commit(sources, result)]
    earlier = [result for result in results if _may_count_in_series(sources, result)]
    contained, successors = [], {}
    for failure in recent:
        carriers = _find_carriers(sources, failure, results)
        if carriers or (carriers is None and sources.is_earlier(failure)):
            contained.append(failure)
        if carriers and not limit:
            merged = _find_merged_results(sources, failure, results)
            followers = (one for one in earlier if any(_contains(sources, commit_hash_of(one), name) for name in carriers))
            successors[failure.invocation] = {result.invocation for result in (*followers, *merged)}
            earlier = list(newest_first((*earlier, *merged)))
    examined = partial(examine, sources, case)
    earlier_results = list(map(examined, earlier if contained and not limit else ()))
    return replace(
        case, earlier_failures=list(map(examined, contained)), earlier_results=earlier_results, successors=successors
    )


def with_lapses(sources: Sources, case: Case) -> Case:
    """Add the known failures that no longer apply to a case."""
    entries = [one for one in sources.policy.known_failures_of(case.scenario) if one.failing_nights or not one.is_intermittent]
    results = newest_first(sources.load(ResultQuery(scenarios=case.ids, invalidated=True))) if entries else ()
    results = tuple(result for result in results if _has_tested_its_commit(sources, result))
    # Whereas a failure of a deleted branch counts unless the build is known to lack it, a pass needs proof.
    ancestors = [result for result in reversed(results) if sources.is_earlier(result) and _is_known_ancestor(sources, result)]
    lapses = {}
    for entry in entries:
        if entry.is_intermittent:
            lapses[entry] = check_failing_nights(case, entry, (*ancestors, *filter(sources.subject.is_concerned_by, results)))
        else:
            passes = (examine(sources, case, one) for one in ancestors if one.objectives.get(entry.objective) != "fail")
            lapses[entry] = find_first_pass(case, entry, passes)
    return replace(case, lapses={entry: lapse for entry, lapse in lapses.items() if lapse})


def _may_count_in_series(sources: Sources, result: PastScenario) -> bool:
    """A commit that the clone lacks may be an ancestor. That is enough to count its failure, but not its pass."""
    commit, build = commit_hash_of(result), sources.subject.full_hash
    lacks_proof = result.verdict == "pass" and build and not sources.is_ancestor(commit, build)
    return result.invocation in sources.subject.same_content or (sources.is_earlier(result) and not lacks_proof)


def _is_known_ancestor(sources: Sources, result: PastScenario) -> bool:
    is_protected = not (branch := branch_of(result)) or sources.policy.protects(branch)
    return is_protected or sources.is_ancestor(commit_hash_of(result), sources.subject.full_hash)


def _has_tested_its_commit(sources: Sources, result: PastScenario) -> bool:
    context = result.context
    return context.has_committed_system and not (
        context.unconfirmed or find_undeclared(context.prebuilt, sources.policy.third_party)
    )


def _contains(sources: Sources, commit: str, other: str) -> bool:
    return is_same_commit(commit, other) or sources.is_ancestor(other, commit)


def _find_carriers(sources: Sources, failure: PastScenario, results: Sequence[PastScenario]) -> set[str] | None:
    """Return the commits that brought a failing change into the build, or None if neither git nor the history can tell."""
    commit, build = commit_hash_of(failure), sources.subject.full_hash
    if sources.is_ancestor(commit, build):
        return {commit}
    # What had passed on a protected branch is no part of the failing change.
    passes = (one for one in results if one.verdict == "pass" and sources.policy.protects(branch_of(one)))
    passed = [name for name in dict.fromkeys(map(commit_hash_of, passes)) if sources.is_ancestor(name, commit)]
    if (change := _load_change(sources, commit, passed)) is None:
        return None
    if not (paths := _select_paths(change, failure)):  # then the base has the same content
        return {change.base} if _contains(sources, build, change.base) else set()
    return find_carriers(change, paths, _read_build_side(sources, change, paths))


def _find_merged_results(sources: Sources, failure: PastScenario, results: Sequence[PastScenario]) -> list[PastScenario]:
    """Return the later results of a failure's branch whose commits reached the build whole, but not as its ancestors."""
    found = []
    for result in results:
        commit, is_later = commit_hash_of(result), branch_of(result) == branch_of(failure) and result.at > failure.at
        if not is_later or sources.subject.is_concerned_by(result) or sources.is_ancestor(commit, sources.subject.full_hash):
            continue
        paths = _select_paths(change, result) if (change := _load_change(sources, commit, ())) else set()
        if change and paths and is_merged(change, paths, _read_build_side(sources, change, paths)):
            found.append(result)
    return found


def _load_change(sources: Sources, commit: str, known_good: Sequence[str]) -> Change | None:
    """Return what a commit has that the build lacks. If this clone lacks the commit, its import stored that."""
    checkout, store, build, trunk = sources.checkout, sources.store, sources.subject.full_hash, sources.limits.trunk
    if not (checkout and build and commit):
        return None
    if checkout.resolve(commit):
        return read_change(checkout.root, commit, [build, *known_good, *[trunk] * (not _contains(sources, trunk, commit))])
    with suppress(ChaosError):  # without a change, the branch counts as merged
        for name in sorted(store.names(FOLDER)) if store else ():
            change = decode_change(name, store.read(name)) if store and changed_commit_key(name) == commit_key(commit) else None
            if change and is_same_commit(change.commit, commit) and checkout.resolve(change.base):
                return change
    return None


def _select_paths(change: Change, result: PastScenario) -> set[str]:
    """Return the changed files that can have caused a result: those of its system, or else those of its test."""
    paths = {path for diff in (change.squashed, *change.steps) for path in diff}
    if (content := result.context.content) is None:
        return {path for path in paths if not is_never_system(path)}
    paths = {path for path in paths if not matches(path, content.scope.selection.stamps)}
    system = set(filter(declarations_of(content.scope).is_system, paths)) | (paths & {content.scope.environment_file})
    return system or {path for path in paths if path in content.scope.test_files or not is_never_system(path)}


def _read_build_side(sources: Sources, change: Change, paths: set[str]) -> dict[str, Diff]:
    """Return the diffs of the build's commits that the change's commit does not have."""
    assert sources.checkout is not None
    fork = change.commit if sources.checkout.resolve(change.commit) else change.base
    return read_commit_diffs(sources.checkout.root, sources.subject.full_hash, [fork], paths)
