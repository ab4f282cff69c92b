"""Loads the results of earlier releases, with which the policy's ``regression`` compares a build."""

from collections.abc import Sequence
from pathlib import Path
from typing import Final

from msgspec import structs

from meshkit_chaos.base.git import git_output
from meshkit_chaos.gate.decision.cases import Case
from meshkit_chaos.gate.decision.known_failures import without_known_failures
from meshkit_chaos.gate.evidence.sources import Sources, newest_first
from meshkit_chaos.gate.policy.model import Regression
from meshkit_chaos.gate.policy.selection import in_required_class
from meshkit_chaos.history.model import PastScenario, ResultQuery
from meshkit_chaos.history.timeline import commit_hash_of
from meshkit_chaos.history.views.clusters import restrict_to_cluster

MAX_BASELINE_RESULTS: Final = 200
MAX_CLUSTER_BASELINE_RESULTS: Final = 30
_WITH_RUNS: Final = ("pass", "fail", "inconclusive", "invalid")


def load_baseline(sources: Sources, case: Case, rules: Regression) -> list[PastScenario]:
    """Load the results that may serve as the baseline, newest release first."""
    baseline = rules.baseline
    before = min(filter(None, (baseline.until, sources.now - baseline.lag.ns)))
    query = ResultQuery(scenarios=case.ids, subject=baseline.subject, verdicts=_WITH_RUNS, before=before, invalidated=True)
    queries = [structs.replace(query, newest=MAX_BASELINE_RESULTS)]
    clusters = dict.fromkeys(slot.place.cluster for slot in case.slots if slot.place.cluster)
    queries += (restrict_to_cluster(name, structs.replace(query, newest=MAX_CLUSTER_BASELINE_RESULTS)) for name in clusters)
    results = [
        without_known_failures(one, case.known_failures_for(one))
        for one in newest_first(one for each in queries for one in sources.load(each))
        if in_required_class(case.requirement, one) and not sources.subject.tested_by(one) and not one.context.is_experiment
    ]
    return _in_release_order(results, sources, baseline.releases_by)


def _in_release_order(results: Sequence[PastScenario], sources: Sources, label: str) -> list[PastScenario]:
    """Sort results by their commits, or else by their release's first test, and drop those of later builds (rule 7)."""
    later, dates = _read_commits(sources.checkout.root, sources) if sources.checkout and results else ([], {})
    lengths = {len(commit_hash_of(one)) for one in results} - {0}  # hashes may be abbreviated
    excluded = {commit[:length] for commit in later for length in lengths}
    dates = {commit[:length]: date for commit, date in dates.items() for length in lengths}
    first_test = {one.subject.get(label, one.invocation): one.at for one in results}
    return sorted(
        (one for one in results if commit_hash_of(one) not in excluded),
        key=lambda one: dates.get(commit_hash_of(one)) or first_test[one.subject.get(label, one.invocation)],
        reverse=True,
    )


def _read_commits(root: Path, sources: Sources) -> tuple[list[str], dict[str, int]]:
    """Return the commits that follow the build or its fork point, and the date of every commit in ns."""
    lines = git_output(root, "rev-list", "--timestamp", "--date-order", "--all").splitlines()
    # Within one second, a commit is later than its parents.
    dates = {commit: int(seconds) * 10**9 - index for index, (seconds, commit) in enumerate(map(str.split, lines))}
    if not (build := sources.subject.full_hash):
        return [], dates
    trunk = set(git_output(root, "rev-list", "--first-parent", sources.limits.trunk).split())
    fork = next((one for one in git_output(root, "rev-list", "--first-parent", build).split() if one in trunk), build)
    return git_output(root, "rev-list", "--ancestry-path", "--all", f"^{fork}", f"^{build}").split(), dates
