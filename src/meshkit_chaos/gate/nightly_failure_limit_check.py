"""The check for a scenario that passed for this build, but failed in more recent nights than the policy allows."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from itertools import chain

from msgspec import structs

from meshkit_chaos.clock import format_utc_minute
from meshkit_chaos.gate.candidate_build_matching import Subject, commit_hash_of
from meshkit_chaos.gate.decision_data_model import PASSING_CODES, Item
from meshkit_chaos.gate.evidence_collection import Evidence
from meshkit_chaos.gate.failed_night_counts import first_night_start, tally_nights
from meshkit_chaos.gate.intermittent_fix_confirmation import (
    DEFAULT_FAILURE_LIMIT,
    REQUIRED_PASSES,
    apply_accepted_failures,
    apply_current_limits,
    count_passes_since_failure,
    last_failure_window,
    results_with_offsets,
)
from meshkit_chaos.gate.override_data_model import Override
from meshkit_chaos.gate.override_validation import OverrideRejection, accepts_failed_nights, find_runs_to_accept
from meshkit_chaos.gate.policy_data_model import FailureLimit, Policy
from meshkit_chaos.gate.relaxed_scenarios import ScenarioSources
from meshkit_chaos.gate.remedy_commands import nights_override_command, spread_rerun_command
from meshkit_chaos.gate.required_scenario_pass_rules import RequiredScenario, describe_pass, make_item
from meshkit_chaos.gate.scenario_selection import group_by_file
from meshkit_chaos.gate.separate_environments import split_by_failing_environment
from meshkit_chaos.history.data_model import PastScenario
from meshkit_chaos.history.result_grouping_by_cluster import cluster_of
from meshkit_chaos.text_formatting import format_count

_ONE_NIGHT_NS = 86_400 * 10**9
"""A release branch inherits the nights of the default branch up to the one that tested its fork point."""


def with_squashed_failures(subject: Subject, evidence: Evidence, policy: Policy, sources: ScenarioSources) -> Subject:
    """Mark as merged each commit with a timing-dependent failure whose changes may have been copied into the build.

    The commit of a deleted branch is often missing from the clone. Git then cannot rule out that the build itself merged it.
    """
    merged, unknown = dict[str, int](), dict[str, None]()
    for result in results_with_offsets(chain(*evidence.nights.values())) if subject.ancestors else ():
        if result.verdict != "fail" or not (commit := commit_hash_of(result)) or subject.merge_distance(result) is not None:
            continue
        branch = result.subject.get("branch", "")
        is_topic = bool(branch) and not policy.protects(branch)
        try:
            if (index := sources.find_squash(commit, subject, is_topic)) is not None:
                merged[commit] = index
        except LookupError:
            if is_topic and result.at <= subject.committed + _ONE_NIGHT_NS:  # a run can start after the merge
                merged[commit], unknown[commit] = 0, None
    return structs.replace(subject, merged=subject.merged | merged, possibly_merged=tuple(unknown))


def check_failure_rate(case: RequiredScenario, policy: Policy) -> Item | None:
    """Return a failed gate check if a scenario that the build passed has failed in too many recent nightly runs."""
    limit = effective_failure_limit(case)
    failed, nights_run = find_failed_nights(case, policy)
    if limit is None or len(failed) <= limit.at_most or case.nightly_overrides:
        return None
    since = format_utc_minute(first_night_start(limit, now=case.now))
    sentence = (
        f"it failed on {len(failed)} of {format_count(nights_run, 'night')} since {since}, most recently at "
        f"{format_utc_minute(failed[0].at)}"
    )
    sentence += f" in {cluster_of(failed[0])}" if cluster_of(failed[0]) else ""
    sentence += _describe_merge(case.subject, failed[0])
    allowed = f"at most {limit.at_most} of {limit.nights} nights may fail"
    remedy = "fix the cause, and wait for enough passing nightly runs"
    commands: list[str] = []
    if case.requirement.failures is None:
        if not (unconfirmed := _unconfirmed_by_file(case, policy, failed)):
            return None
        passed, _, cluster, part = min(unconfirmed, key=lambda one: one[0])
        where = f" in {cluster or part.environment}" if cluster or part.environment else ""
        allowed = (
            f"so far, {format_count(passed, 'run')} at random injection offsets passed{where}, and {REQUIRED_PASSES} are "
            "needed to show that this build does not have that failure"
        )
        commands += (spread_rerun_command(one, REQUIRED_PASSES, window, cluster=name) for _, window, name, one in unconfirmed)
        command = "; and ".join(commands)
        remedy = (
            f"test this build at more injection offsets: start the generated chaos-on-demand "
            f"pipeline with {REQUIRED_PASSES} repeats and keep the results, or run this and import the results: {command}"
        )
    names = dict.fromkeys(name for one in failed for name, verdict in one.objectives.items() if verdict == "fail")
    accept = [nights_override_command(case, tuple(names), len(failed))] if names else []
    remedy += f"; or accept the {format_count(len(failed), 'failing night')} with an override" if accept else ""
    item = make_item(
        case, "failed", f"{describe_pass(case)}, but {sentence}; {allowed}", remedy=remedy, commands=accept, verdict="pass"
    )
    return structs.replace(item, commands=(*commands, *accept), notes=_missing_commit_notes(case.subject, failed))


def _describe_merge(subject: Subject, failure: PastScenario) -> str:
    """Return a suffix that explains why a failure on another branch counts for the build, or an empty string."""
    if subject.distance(failure) is not None or subject.merge_distance(failure) is None:
        return ""
    commit, branch = commit_hash_of(failure), failure.subject.get("branch", "")
    where = f" on commit {commit[:12]}" + (f" of the branch {branch}" if branch else "")
    how = "which may have been merged" if commit in subject.possibly_merged else "from which this build has changes"
    return f"{where}, {how}"


def _missing_commit_notes(subject: Subject, failed: Sequence[PastScenario]) -> tuple[str, ...]:
    """Return a remark on the failures that count only because the clone lacks their commits."""
    missing = " ".join(dict.fromkeys(one for one in map(commit_hash_of, failed) if one in subject.possibly_merged))
    advice = f"this clone cannot show whether the failing commit was squashed into the build; try `git fetch origin {missing}`"
    return (advice,) if missing else ()


def _unconfirmed_by_file(
    case: RequiredScenario, policy: Policy, failed: Sequence[PastScenario]
) -> list[tuple[int, int, str, RequiredScenario]]:
    """Return the entries of ``_unconfirmed_fixes`` for each scenario file and environment that failed, with its scenario."""
    files = _split_by_failing_file(case, failed)
    parts = (part for one in files for part in split_by_failing_environment(one, _recent_failures(one, policy)))
    return [(*found, one) for one in parts for found in _unconfirmed_fixes(one, policy, DEFAULT_FAILURE_LIMIT)]


def find_unconfirmed_failures(case: RequiredScenario, policy: Policy) -> tuple[PastScenario, ...]:
    """Return the timing-dependent failures of other builds that this build has not yet been shown to be free of."""
    failed = find_failed_nights(case, policy)[0] if case.requirement.failures is None else ()
    if not failed or not _unconfirmed_by_file(case, policy, failed):
        return ()
    return _recent_failures(case, policy)


def _recent_failures(case: RequiredScenario, policy: Policy) -> tuple[PastScenario, ...]:
    """Return all failures that count within the default number of nights."""
    since = first_night_start(DEFAULT_FAILURE_LIMIT, now=case.now)
    return tuple(one for one in _relevant_nightly_results(case, policy) if one.verdict == "fail" and one.at >= since)


def _split_by_failing_file(case: RequiredScenario, failed: Sequence[PastScenario]) -> list[RequiredScenario]:
    """Return one copy of a required scenario for each scenario file in which it failed, if several files define its id.

    Only the runs of a file that failed can show that its defect is fixed.
    """
    variants = {one.file: one for one in case.variants}
    own, every = (group_by_file(results, case.variants) for results in (case.own, case.nights))
    failing = group_by_file(
        [one for one in case.nights if one.verdict == "fail" and one.at >= failed[-1].at - _ONE_NIGHT_NS], case.variants
    )
    return [replace(case, own=own.get(file, ()), nights=every[file], defined=variants[file]) for file in failing] or [case]


def _unconfirmed_fixes(case: RequiredScenario, policy: Policy, limit: FailureLimit) -> list[tuple[int, int, str]]:
    """Return an entry for each cluster in which too few runs have confirmed the fix of a scenario's nightly failure.

    An entry holds the number of fault injections that have passed since the failure, the period in ns over which their
    injection times must be spread, and the cluster. The cluster is empty unless it must pass separately.
    """
    relevant, since = _relevant_nightly_results(case, policy), first_night_start(limit, now=case.now)
    failing = {cluster_of(one) for one in relevant if one.verdict == "fail" and one.at >= since}
    required = case.defined.scenario.spread.ns if case.defined is not None else 0  # `--spread` cannot widen it
    accepted = apply_accepted_failures(map(case.ignoring_other_objectives, case.own), _accepted_times(case))
    found: list[tuple[int, int, str]] = []
    for cluster in (*sorted(failing.intersection(case.requirement.clusters)), ""):
        own, every = ([one for one in results if cluster in ("", cluster_of(one))] for results in (accepted, relevant))
        window = min(last_failure_window(every), required) if required else last_failure_window(every)
        related = _results_leading_to(case.subject, case.without_weaker_runs(every))
        passed = count_passes_since_failure(case.without_weaker_runs(own), related, window)
        covered = not cluster and any(wider >= window for _, wider, _ in found)  # a cluster's runs count for the total too
        if passed < REQUIRED_PASSES and not covered:
            found.append((passed, window, cluster))
    return found


def _results_leading_to(subject: Subject, results: Sequence[PastScenario]) -> Sequence[PastScenario]:
    """Keep the results that show whether the build has a defect: all failures, and the passes of relevant commits.

    Those are the commits between the failure and the build. Other commits may lack the defect, or have a fix that the build
    lacks.
    """
    if not subject.ancestors:
        return results
    distances = [subject.distance(one) for one in results]
    failed = (subject.merge_distance(one) for one in results if one.verdict == "fail")
    limit = min((distance for distance in failed if distance is not None), default=len(subject.ancestors))
    return [
        one
        for one, distance in zip(results, distances, strict=True)
        if one.verdict == "fail" or (subject.shallow if distance is None else distance <= limit)
    ]


def effective_failure_limit(case: RequiredScenario) -> FailureLimit | None:
    """Return the limit on how many recent nightly runs of a scenario may have failed, or None if there is none.

    Without a limit in the policy, a failure at a random injection offset counts until enough injections have passed.
    """
    return case.requirement.failures or (DEFAULT_FAILURE_LIMIT if results_with_offsets(case.nights) else None)


def _accepted_times(case: RequiredScenario) -> dict[str, int | None]:
    """Return the time in ns that overrides accept for each objective that failed, or None if they accept any failure."""
    failed = {name for one in case.own for name, verdict in one.objectives.items() if verdict == "fail"}
    waivers = ((name, entry.accept.within) for name, entry in case.waivers.items())
    return {name: within.ns if within else None for name, within in waivers if within or name in failed}


def find_failed_nights(case: RequiredScenario, policy: Policy) -> tuple[tuple[PastScenario, ...], int]:
    """Return a scenario's failures in recent nightly runs on the build's branch, and how many nights had results.

    There is one failure for each night in which the scenario failed.
    """
    limit = effective_failure_limit(case)
    return tally_nights(_relevant_nightly_results(case, policy), limit, now=case.now) if limit is not None else ((), 0)


def check_remaining_allowance(entry: Override, case: RequiredScenario, policy: Policy) -> OverrideRejection | None:
    """Reject an override for failed nightly runs if the build's own later failures exceed what it still accepts.

    The override accepts a fixed number of failures, and the nights that failed before it was created use up part of that.
    """
    nights = (*case.nights, *case.former_nights)
    own, earlier = (tuple(one for one in results if one.at < entry.created) for results in (case.own, nights))
    at_creation = replace(case, own=own, nights=earlier, now=entry.created, waivers={entry.objective: entry})
    failed, _ = find_failed_nights(at_creation, policy)
    later = find_runs_to_accept((one for one in case.every if one.at >= entry.created), entry.objective)
    if accepts_failed_nights(entry, failed, effective_failure_limit(at_creation)) and len(failed) + len(later) > (
        entry.accept.failing_runs or 0
    ):
        sentence = (
            f"it accepts {entry.accept} for {format_count(len(failed), 'earlier night')}, but this build failed afterwards"
        )
        return OverrideRejection("beyond", sentence)
    return None


def _relevant_nightly_results(case: RequiredScenario, policy: Policy) -> Sequence[PastScenario]:
    """Return a scenario's recent nightly results that count towards the failure limit on the build's branch.

    An unprotected branch shares the results of the protected ones. If the policy sets no limit, only results with injection
    offsets count, evaluated with the current limits and overrides. The build's own failures have a check of their own.
    """
    own = case.subject.branch or (case.newest.subject.get("branch", "") if case.newest is not None else "")
    is_protected = bool(own) and policy.protects(own)
    # A pull request's failure is no failing night, but a timing-dependent defect may have been merged with it.
    distance = case.subject.merge_distance if case.requirement.failures is None else case.subject.distance

    def is_relevant(result: PastScenario) -> bool:
        """Return whether a result belongs to the history of the build's branch."""
        branch = result.subject.get("branch", "")
        if result.verdict == "fail" and distance(result) is not None:
            return True
        if not is_protected:
            return branch in ("", own) or policy.protects(branch)
        of_default = branch in policy.default_branches or not result.subject.keys() & {"branch", "tag"}
        inherited = own in policy.default_branches or result.at <= case.subject.forked + _ONE_NIGHT_NS
        return branch == own or (of_default and inherited)

    relevant = list(filter(is_relevant, map(case.ignoring_other_objectives, case.nights)))
    if case.requirement.failures is not None:
        return relevant
    own_failures = {one.invocation for one in case.own if one.verdict == "fail"}
    relevant = [one for one in relevant if one.invocation not in own_failures]
    return results_with_offsets(apply_accepted_failures(apply_current_limits(relevant, case.own), _accepted_times(case)))


def apply_nightly_overrides(item: Item, case: RequiredScenario) -> Item:
    """Mark a passing gate check as waived if overrides accept the scenario's failures in recent nightly runs."""
    if not case.nightly_overrides or item.code not in PASSING_CODES:
        return item
    entry, used = case.nightly_overrides[0], (one.id for one in case.nightly_overrides)
    sentence = f"it failed in other nightly runs, which an override accepts: {entry.accept}, by {entry.approver}"
    return structs.replace(item, code="waived", sentence=sentence, overrides=tuple(dict.fromkeys((*item.overrides, *used))))
