"""Detection of failures under other commits that ran the same program with the same settings as the build.

Binaries that an environment declares are identified by their digests alone. For other binaries, the digest is not enough: an
interpreter stays the same while its script changes, and a server's settings are half of a build. So the environment, and the
configuration files that it names, must be the same too. For an interpreter, all of the commit's files must be the same.
"""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Iterable, Mapping
from typing import TypeVar

from msgspec import structs

from meshkit_chaos.gate.candidate_build_matching import Subject
from meshkit_chaos.gate.evidence_collection import LOOKBACK, Evidence, is_of_other_commit, is_on_other_unprotected_branch
from meshkit_chaos.gate.fault_coverage import can_repeat_faults
from meshkit_chaos.gate.hidden_failure_detection import same_binary_failure, with_former_id
from meshkit_chaos.gate.intermittent_fix_confirmation import would_pass
from meshkit_chaos.gate.policy_data_model import Policy
from meshkit_chaos.gate.relaxed_scenarios import ScenarioSources, no_committed_scenario
from meshkit_chaos.gate.system_inputs import runs_interpreter, system_settings
from meshkit_chaos.gate.untimed_failures import without_misleading_times
from meshkit_chaos.history.data_model import HistoryReader, PastScenario, RecordedScenarios, ResultQuery
from meshkit_chaos.history.result_grouping_by_cluster import cluster_of
from meshkit_chaos.input_files import OVERRIDES
from meshkit_chaos.redaction.settings import comparable
from meshkit_chaos.scenario.environment_file_model import EnvironmentDescription
from meshkit_chaos.scenario.model import Scenario

_T = TypeVar("_T")


def add_identical_build_failures(
    evidence: Evidence,
    reader: HistoryReader,
    policy: Policy,
    subject: Subject,
    sources: ScenarioSources,
    *,
    overrides_file: str = "",
) -> Evidence:
    """Add to the gate's evidence the failures of other commits that ran the same binaries and settings as this build.

    With ``match: digest``, those failures already belong to the build.
    """
    newest = {name: found for name, results in evidence.tested.items() if (found := _newest_per_setup(results))}
    if policy.match == "digest" or not newest:
        return _without_withdrawn_tests(evidence, sources)
    against = dict(evidence.against)
    since = min(own[0].at for own in newest.values()) - LOOKBACK.ns
    names = {name: (name, *evidence.names.get(name, ())) for name in newest}
    every = tuple(dict.fromkeys(other for others in names.values() for other in others))
    stored = reader.results(ResultQuery(scenarios=every, verdicts=("fail",), since=since, invalidated=True))
    pruned = (one for one in reader.pruned_failures() if one.at >= since)
    failures = [one for one in (*stored, *pruned) if not subject.tested_by(one, policy.match)]
    relevant = ((name, one) for name, others in names.items() for one in failures if one.scenario in others)
    pairs = ((name, failed, own) for name, failed in relevant for own in newest[name])
    for name, failed, own in pairs:
        is_known = any(one.result.invocation == failed.invocation for one in against.get(name, ()))
        if is_known or failed.simulated or not failed.runs or _binary_digests(failed) != _binary_digests(own):
            continue
        if not _declared_digests(failed) | _declared_digests(own) <= _binary_digests(own):  # a declared library may differ
            continue
        same_files = _has_same_files(failed, own, sources, overrides_file or OVERRIDES)
        if same_files or (_binary_digests(own) and _has_same_settings(failed, own, sources)):
            failure = same_binary_failure(structs.replace(failed, scenario=name), "code" if same_files else "binaries")
            failure = failure if failed.scenario == name else with_former_id(failed.scenario, failure)
            against[name] = (*against.get(name, ()), failure)
    return _without_withdrawn_tests(structs.replace(evidence, against=against), sources)


def _newest_per_setup(results: Iterable[PastScenario]) -> list[PastScenario]:
    """Return the newest real result for each way in which the build was deployed. Input and output are newest first."""
    newest: dict[object, PastScenario] = {}
    for result in (one for one in results if one.runs and not one.simulated):
        setup = (result.context.settings, result.context.options, cluster_of(result), result.verdict in ("pass", "fail"))
        newest.setdefault(setup, result)
    return list(newest.values())


def without_withdrawn_digest_matches(
    evidence: Evidence, policy: Policy, subject: Subject, sources: ScenarioSources
) -> Evidence:
    """Remove the failures that match the build only by digest, and that ran a stricter scenario than the build must pass.

    This must precede the strictness check, which examines the newest result that remains.
    """
    if policy.match != "digest" or sources.committed is no_committed_scenario:
        return evidence

    def counts(result: PastScenario) -> bool:
        of_other_commit = is_of_other_commit(result, policy, subject)
        return not (result.verdict == "fail" and of_other_commit and is_withdrawn(result, evidence, sources))

    return structs.replace(
        evidence,
        tested=_filter_groups(evidence.tested, counts),
        against=_filter_groups(evidence.against, lambda failure: counts(failure.result)),
        nights=_filter_groups(
            evidence.nights, lambda result: not is_on_other_unprotected_branch(result, policy, subject) or counts(result)
        ),
    )


def _without_withdrawn_tests(evidence: Evidence, sources: ScenarioSources) -> Evidence:
    """Remove from the gate's evidence the failures of other commits that come from a since relaxed scenario."""
    if not evidence.held_to_git:
        return evidence
    against = _filter_groups(
        evidence.against, lambda failure: not (failure.of_other_commit and is_withdrawn(failure.result, evidence, sources))
    )
    notes = (
        f"{name} failed with the same binaries under another commit; its limit or fault has changed, so that is ignored"
        for name, failures in evidence.against.items()
        if failures and name not in against
    )
    return structs.replace(evidence, against=against, other_settings=(*evidence.other_settings, *notes))


def _filter_groups(groups: Mapping[str, tuple[_T, ...]], keep: Callable[[_T], bool]) -> dict[str, tuple[_T, ...]]:
    """Filter the values of each group, and drop the groups that become empty."""
    return {name: kept for name, values in groups.items() if (kept := tuple(filter(keep, values)))}


def is_withdrawn(failed: PastScenario, evidence: Evidence, sources: ScenarioSources) -> bool:
    """Return whether a failure occurred only under a time limit or fault that the protected branch does not require."""
    if (files := evidence.files) is None:
        return False
    renamed = (one for name in evidence.names.get(failed.scenario, ()) for one in files.variants(name))
    required = files.variants(failed.scenario) or tuple(renamed)
    return bool(required) and all(_was_harder_than(failed, one.scenario, evidence, sources) for one in required)


def _was_harder_than(failed: PastScenario, required: Scenario, evidence: Evidence, sources: ScenarioSources) -> bool:
    """Return whether a failed result met the time limits of ``required``, or injected a harder or different fault."""
    limits = {one.id: one.within.ns for one in required.objectives if one.within is not None}
    if would_pass(failed, limits) and would_pass(without_misleading_times(failed, sources.findings), limits):
        return True
    record = sources.recorded(failed.invocation)
    names = (failed.scenario, *evidence.names.get(failed.scenario, ()))
    ran = next((record.scenarios[name] for name in names if name in record.scenarios), None) if record else None
    if record is None or ran is None:
        return False
    return not can_repeat_faults(required, ran, record.environments.get(ran.id))


def _has_same_files(failed: PastScenario, own: PastScenario, sources: ScenarioSources, overrides_file: str) -> bool:
    """Return whether two results ran in equal environments, at commits that differ at most in the overrides file."""
    changed = _changed_files(failed, own, sources)
    if changed is None or any(posixpath.basename(path) != posixpath.basename(overrides_file) for path in changed):
        return False
    return _has_same_environment(failed, own, sources)


def _changed_files(failed: PastScenario, own: PastScenario, sources: ScenarioSources) -> tuple[str, ...] | None:
    """Return the files that differ between two results' commits, or None if that is unknown.

    A clone lacks the commits of a deleted branch, but has their tree if a squash kept it.
    """
    if failed.context.tree and failed.context.tree == own.context.tree:
        return ()
    return sources.changed_files(_revision(failed), _revision(own))


def _has_same_environment(failed: PastScenario, own: PastScenario, sources: ScenarioSources) -> bool:
    """Return whether two results ran the same commands with the same settings. A pruned result has only a digest of them."""
    if failed.context.settings and failed.context.comparable_settings == own.context.comparable_settings:
        return True
    first, second = (_recorded_environment(sources.recorded, one) for one in (failed, own))
    if first is None or second is None:
        return False
    failed_in, own_in = comparable(first, second)
    return system_settings(failed_in) == system_settings(own_in)


def _has_same_settings(failed: PastScenario, own: PastScenario, sources: ScenarioSources) -> bool:
    """Return whether two results ran in equal environments, with no known change to the files that those refer to."""
    environment = _recorded_environment(sources.recorded, own)
    if environment is None or runs_interpreter(environment, sources.text_in_build):
        return False
    if not _has_same_environment(failed, own, sources):
        return False
    earlier = _recorded_environment(sources.recorded, failed) or environment
    digests = [sources.named_files(earlier, _revision(failed)), sources.named_files(environment, _revision(own))]
    if not all(digests):  # a clone lacks the commits of a deleted branch
        digests = [record.named_files if (record := sources.recorded(one.invocation)) else "" for one in (failed, own)]
    return not all(digests) or digests[0] == digests[1]


def _revision(result: PastScenario) -> str:
    return result.context.tree or result.subject.get("commit", "")


def _recorded_environment(
    recorded: Callable[[str], RecordedScenarios | None], result: PastScenario
) -> EnvironmentDescription | None:
    """Return the environment in which a result ran, or None if its record is unavailable."""
    record = recorded(result.invocation)
    return record.environments.get(result.scenario) if record is not None else None


def _declared_digests(result: PastScenario) -> frozenset[str]:
    """Return the digests of the binaries that a result's environment file declares."""
    return frozenset(one.digest for run in result.runs for one in run.executables)


def _binary_digests(result: PastScenario) -> frozenset[str]:
    """Return the digests of the programs that a result deployed."""
    return frozenset(digest for run in result.runs for digest in run.binaries.values())
