"""The steps from a history to a gate decision, shared by the gate command, the dashboard and the self-test."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from functools import cache

from meshkit_chaos.gate.baseline_order import with_ordered_baseline
from meshkit_chaos.gate.candidate_build_matching import Subject
from meshkit_chaos.gate.companion_programs import with_companions
from meshkit_chaos.gate.decision_data_model import Decision
from meshkit_chaos.gate.deployed_settings_check import check_run_settings
from meshkit_chaos.gate.evidence_collection import gather_evidence, tested_branches
from meshkit_chaos.gate.identical_build_failures import add_identical_build_failures, without_withdrawn_digest_matches
from meshkit_chaos.gate.known_failures import HistoryWithoutKnownFailures
from meshkit_chaos.gate.last_release_check import without_outdated_upgrades
from meshkit_chaos.gate.moved_scenario_files import with_moved_files
from meshkit_chaos.gate.nightly_failure_limit_check import with_squashed_failures
from meshkit_chaos.gate.override_data_model import Overrides, SignatureCheck
from meshkit_chaos.gate.policy_data_model import Policy
from meshkit_chaos.gate.policy_evaluation import decide
from meshkit_chaos.gate.recorded_run_details import with_environment_files, with_verdict_reasons, without_unknown_variables
from meshkit_chaos.gate.relaxed_scenarios import ScenarioSources, add_relaxations
from meshkit_chaos.gate.renamed_scenario_results import merge_renamed_results, with_merged_ids
from meshkit_chaos.gate.scenario_filter_by_branch import candidate_branches, restrict_to_branch
from meshkit_chaos.gate.separate_environments import with_listed_environments
from meshkit_chaos.gate.untimed_failures import mark_untimed_failures
from meshkit_chaos.gate.upgrade_version_check import check_upgrade_versions, without_failures_of_other_versions
from meshkit_chaos.gate.weaker_run_reevaluation import reevaluate_weaker_runs
from meshkit_chaos.history.data_model import HistoryReader
from meshkit_chaos.history.working_directory_view import HistorySeenFrom


def evaluate_gate(
    reader: HistoryReader,
    policy: Policy,
    subject: Subject,
    now: int,
    overrides: Overrides,
    *,
    checked: Iterable[SignatureCheck] = (),
    sources: ScenarioSources | None = None,
) -> Decision:
    """Gather the evidence about a build from the history and decide whether the build may be released.

    ``sources`` supplies the scenarios as they ran and as the protected branch defines them. It is None if only results are
    available, without their records.
    """
    reader = HistorySeenFrom(reader, sources.directory) if sources is not None else reader
    reader = HistoryWithoutKnownFailures(reader, policy) if policy.known_failures else reader
    evidence = gather_evidence(reader, policy, subject, now=now)
    subject = subject.with_resolved_branch(tested_branches(evidence, policy, subject))
    if sources is not None:
        sources = replace(sources, recorded=cache(sources.recorded), findings=cache(sources.findings))
        branch = next(iter(candidate_branches(evidence, policy, subject)), "")
        policy = policy.with_environments(sources.environments(branch) or policy.environments)
        subject = with_companions(subject, evidence, sources) if evidence.sharing else subject
        if (files := sources.files(branch)) is not None or subject.companions:
            # The first pass found the build's branch, and the programs that ran beside it.
            evidence = gather_evidence(reader, policy, subject, now=now, files=files, later_labels=sources.later_labels)
        evidence = with_ordered_baseline(evidence, policy, sources)
        evidence = with_environment_files(evidence, sources)
        evidence = check_upgrade_versions(evidence, policy, sources)
        evidence = check_run_settings(evidence, policy, sources, overrides_file=overrides.source)
        evidence = without_outdated_upgrades(evidence, sources)
        evidence = without_withdrawn_digest_matches(evidence, policy, subject, sources)
        evidence = restrict_to_branch(evidence, reader, policy, subject, sources)
        evidence = merge_renamed_results(evidence, reader, policy, subject, sources)
        sources = with_merged_ids(sources, evidence.merged_ids)
        evidence = with_moved_files(evidence, sources)
        evidence = with_listed_environments(evidence, policy.environments, sources)
        evidence = reevaluate_weaker_runs(evidence, policy, subject, sources, branch=branch)
        evidence = add_relaxations(evidence, reader, policy, subject, sources)
        evidence = add_identical_build_failures(evidence, reader, policy, subject, sources, overrides_file=overrides.source)
        evidence = without_failures_of_other_versions(evidence, policy, sources)
        evidence = without_unknown_variables(evidence, sources)
        evidence = with_verdict_reasons(evidence, sources)
        evidence = mark_untimed_failures(evidence, sources.findings)
        subject = with_squashed_failures(subject, evidence, policy, sources)
    return decide(policy, evidence, subject=subject, now=now, overrides=overrides, checked=checked)
