"""Failures that count against a build although they are not among its ordinary results.

One person can mark a run as invalid, prune its record, give the same binaries a new commit, or rename the scenario. None of
these cancels a failure. Only an override does, because a second person approves it.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from msgspec import Struct, structs

from meshkit_chaos.clock import format_utc_minute
from meshkit_chaos.gate.candidate_build_matching import Subject
from meshkit_chaos.gate.policy_data_model import Match
from meshkit_chaos.gate.tested_digests import committed_builds_first
from meshkit_chaos.history.data_model import PastScenario
from meshkit_chaos.history.result_grouping_by_cluster import cluster_of
from meshkit_chaos.native_binaries.directory_content import combine_digests


class AttributedFailure(Struct, frozen=True, kw_only=True):
    """A failed result that counts against a build although it is not one of the build's ordinary results.

    It may have been pruned, marked as invalid, or recorded under another scenario id or commit. ``why`` gives the reason, and
    is printed before the description of the failure. ``of_other_commit``: only the binaries match the build.
    """

    result: PastScenario
    why: str
    of_other_commit: bool = False


def find_attributed_failures(
    subject: Subject,
    match: Match,
    *,
    found: Iterable[PastScenario],
    pruned: Iterable[PastScenario],
    failing: Iterable[PastScenario],
    names: Mapping[str, tuple[str, ...]],
) -> dict[str, tuple[AttributedFailure, ...]]:
    """Return, by scenario, the failures that count against a build although they are not among its ordinary results.

    These were marked as invalid, were pruned, are stored under a scenario's other id, or come from the same binaries under
    another commit. ``found``: the build's results. ``pruned`` and ``failing``: failures of any build, some of which may
    have the same binaries. ``names``: the other ids of each renamed scenario.
    """
    own, pruned_results = tuple(found), tuple(pruned)
    failed = (*failing, *(one for one in pruned_results if not subject.tested_by(one, match)))
    failures = [
        *invalidated_failures(own),
        *_pruned_failures(pruned_results, subject, match),
        *_same_binary_failures(own, failed, match),
    ]
    for name, others in names.items():
        same_id = tuple(one for one in own if one.scenario == name)
        for other in others:
            old_own, old_pruned, old_failed = (results_under_id(name, some, (other,)) for some in (own, pruned_results, failed))
            held = (*_valid_failures(old_own), *invalidated_failures(old_own), *_pruned_failures(old_pruned, subject, match))
            failures += [
                with_former_id(other, one) for one in (*held, *_same_binary_failures((*same_id, *old_own), old_failed, match))
            ]
    return {
        name: tuple(one for one in failures if one.result.scenario == name)
        for name in dict.fromkeys(one.result.scenario for one in failures)
    }


def results_under_id(name: str, results: Iterable[PastScenario], other_ids: tuple[str, ...]) -> tuple[PastScenario, ...]:
    """Return the results recorded under any of ``other_ids``, relabelled with the scenario id ``name``."""
    return tuple(structs.replace(one, scenario=name) for one in results if one.scenario in other_ids)


def with_former_id(name: str, failure: AttributedFailure) -> AttributedFailure:
    """Prefix a failure's reason with the id that the scenario had when it failed."""
    return structs.replace(failure, why=f"under the id {name}, {failure.why}")


def _valid_failures(results: Iterable[PastScenario]) -> Iterator[AttributedFailure]:
    """Yield the failed results that have no run marked as invalid."""
    for result in results:
        if result.verdict == "fail" and result.counts:
            yield AttributedFailure(result=result, why=f"it failed at {format_utc_minute(result.at)}")


def invalidated_failures(results: Iterable[PastScenario]) -> Iterator[AttributedFailure]:
    """Yield the failed results that have a run marked as invalid."""
    for result in results:
        if result.verdict == "fail" and not result.counts:
            yield AttributedFailure(result=result, why=_describe_invalidation(result))


def _describe_invalidation(result: PastScenario) -> str:
    """Return the text that reports that a failed run was marked as invalid without approval, with the given reason."""
    reason = next(run.invalidated for run in result.runs if run.invalidated)
    return f"marked invalid without an approval ({reason})"


def _pruned_failures(pruned: Iterable[PastScenario], subject: Subject, match: Match) -> Iterator[AttributedFailure]:
    """Yield this build's failures among the results whose records were deleted by pruning the history."""
    for result in pruned:
        if subject.tested_by(result, match):
            yield AttributedFailure(
                result=result, why=f"it failed at {format_utc_minute(result.at)}, and that result has since been pruned"
            )


def _same_binary_failures(
    own: tuple[PastScenario, ...], failing: Iterable[PastScenario], match: Match
) -> Iterator[AttributedFailure]:
    """Yield the failures of other builds that deployed the same binaries as this build.

    Only binaries that the environment declares identify a build. An interpreter or a third-party server is the same for all
    builds. Each environment may have its own binaries, and a rebuild replaces them.
    """
    builds = committed_builds_first(own) if match == "commit" else own
    newest = {(one.scenario, one.context.options, cluster_of(one)): one for one in reversed(builds) if _executable_digests(one)}
    deployed = {(one.scenario, _executable_digests(one)) for one in newest.values()}
    known = {(one.invocation, one.scenario) for one in own}
    for result in failing:
        if (result.scenario, _executable_digests(result)) in deployed and (result.invocation, result.scenario) not in known:
            yield same_binary_failure(result)


def same_binary_failure(result: PastScenario, what: str = "binaries") -> AttributedFailure:
    """Attribute a failure of the same binaries under another commit to this build.

    The failure counts even if it was marked as invalid, because ignoring it requires an approval.
    """
    name = result.subject.get("commit") or ", ".join(f"{key}={value}" for key, value in result.subject.items())
    why = f"the same {what} failed in {f'the build {name}' if name else 'an unnamed build'} at {format_utc_minute(result.at)}"
    why += f", with {result.context.describe_edits()}" if result.context.edited_files else ""
    return AttributedFailure(
        result=result, why=why if result.counts else f"{why}, {_describe_invalidation(result)}", of_other_commit=True
    )


def ran_other_binaries(result: PastScenario, others: Iterable[PastScenario], *, anywhere: bool = False) -> bool:
    """Return whether a result deployed other declared binaries than the ``others`` in its environment, or ``anywhere``.

    Return False if that is unknown.
    """
    known = {_executable_digests(one) for one in others if anywhere or _places(one) & _places(result)} - {frozenset()}
    return bool(known) and _executable_digests(result) not in {*known, frozenset()}


def _places(result: PastScenario) -> set[tuple[str, str]]:
    """Return a result's cluster with each name of its environment: the value of ``--env``, and the file behind it."""
    context = result.context
    file = (context.redeployed or context).environment or context.default_environment
    return {(cluster_of(result), name) for name in (context.environment, file or context.environment)}


def _executable_digests(result: PastScenario) -> frozenset[str]:
    """Return the digest of each declared executable that a result deployed.

    If those are only a part of what the members ran, as beside an image under test, the members' digests count too.
    """
    declared = frozenset(one.digest for run in result.runs for one in run.executables)
    running = {digest for run in result.runs for digest in run.binaries.values()}
    is_partial = declared and running.isdisjoint({*declared, combine_digests(declared), ""})
    return declared | running if is_partial else declared
