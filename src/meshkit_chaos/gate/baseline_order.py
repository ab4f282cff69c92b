"""Choose and order a build's baseline by when the releases were made, and not by when they were last tested."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import structs

from meshkit_chaos.gate.candidate_build_matching import commit_hash_of
from meshkit_chaos.gate.evidence_collection import Evidence
from meshkit_chaos.gate.policy_data_model import Policy
from meshkit_chaos.gate.relaxed_scenarios import ScenarioSources
from meshkit_chaos.history.data_model import PastScenario


def with_ordered_baseline(evidence: Evidence, policy: Policy, sources: ScenarioSources) -> Evidence:
    """Sort the baseline by commit, newest first, and remove the build's successors, which may share its regression.

    A release that git does not know is dated by its first test. A developer's runs of uncommitted source are removed too.
    """
    if not evidence.baseline or policy.regression is None:
        return evidence
    label = policy.regression.baseline.releases_by
    tested = {commit_hash_of(one) for results in evidence.baseline.values() for one in results} - {""}
    lengths = set(map(len, tested))  # hashes may be abbreviated
    later = {commit[:length] for commit in sources.later_commits() for length in lengths}
    dates = {commit[:length]: date for commit, date in sources.commit_dates().items() for length in lengths}

    def order(results: Sequence[PastScenario]) -> tuple[PastScenario, ...]:
        first_test = {one.subject.get(label, one.invocation): one.at for one in results}
        made = {
            one.invocation: dates.get(commit_hash_of(one)) or first_test[one.subject.get(label, one.invocation)]
            for one in results
        }
        committed = (one for one in results if not (one.context.is_experiment and one.context.edited))
        earlier = (one for one in committed if commit_hash_of(one) not in later)
        return tuple(sorted(earlier, key=lambda one: made[one.invocation], reverse=True))

    return structs.replace(evidence, baseline={name: order(results) for name, results in evidence.baseline.items()})
