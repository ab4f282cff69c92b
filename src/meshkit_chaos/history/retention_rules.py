"""The retention rules, which decide for each old invocation whether it is kept, and why.

Anything that a later gate decision may need is kept: the newest results of each scenario in each environment class and cluster,
the last pass, every result of a subject that the rules name, and the baselines of a gate policy.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from meshkit_chaos.history.data_model import PastInvocation, ResultOutline
from meshkit_chaos.history.result_grouping_by_cluster import cluster_of, group_by_cluster, is_single_fanout
from meshkit_chaos.slo import Duration


@dataclass(frozen=True, slots=True, kw_only=True)
class BaselineRetention:
    """The results to keep as a gate's baseline.

    These are, per scenario, the ``newest`` results that have the ``subject`` labels and are older than ``before`` (ns since the
    epoch). ``clusters``: how many more to keep for each cluster.
    """

    subject: Mapping[str, str]
    before: int
    newest: int
    clusters: Mapping[str, int] = field(default_factory=dict)


@dataclass(frozen=True, slots=True, kw_only=True)
class RetentionRules:
    """The settings that determine which invocations a prune keeps.

    ``keep``: how long all invocations are kept. ``keep_failing``: how long those that did not pass are kept. ``keep_last``: the
    number of results kept per scenario, environment class and cluster. ``keep_subjects``: subject labels to keep, where an
    empty value matches any. ``compared``: the gate's baselines.
    """

    keep: Duration
    keep_failing: Duration
    keep_last: int
    keep_subjects: Mapping[str, str] = field(default_factory=dict)
    compared: BaselineRetention | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class RetentionDecision:
    """Whether an old invocation is kept. ``kept`` is the reason to keep it, or empty if it is to be pruned."""

    invocation: PastInvocation
    kept: str


def decide_retention(
    invocations: Sequence[PastInvocation], results: Iterable[ResultOutline], rules: RetentionRules, *, now: int
) -> tuple[RetentionDecision, ...]:
    """Decide for each invocation beyond the retention period whether it is kept or pruned, newest first."""
    every = tuple(results)
    by_name = {one.invocation: one for one in invocations}
    needed = {
        **_baseline_keep_reasons(every, by_name, rules),
        **_recency_keep_reasons(every, _persistent_clusters(invocations), rules),
    }
    return tuple(
        RetentionDecision(invocation=one, kept=_subject_keep_reason(one, rules) or needed.get(one.invocation, ""))
        for one in invocations
        if one.at < now - (rules.keep if one.verdict == "pass" else max(rules.keep, rules.keep_failing)).ns
    )


def _subject_keep_reason(invocation: PastInvocation, rules: RetentionRules) -> str:
    """Return why an invocation must not be pruned because of its build labels, or an empty string."""
    for key, value in rules.keep_subjects.items():
        if key in invocation.subject and value in ("", invocation.subject[key]):
            return f"its subject has {key}={invocation.subject[key]}"
    return ""


def _baseline_keep_reasons(
    results: Iterable[ResultOutline], invocations: Mapping[str, PastInvocation], rules: RetentionRules
) -> dict[str, str]:
    """Return, by invocation id, the reason to keep each invocation that belongs to a gate's baseline."""
    baseline = rules.compared
    if baseline is None:
        return {}
    seen: dict[tuple[str, str], int] = defaultdict(int)
    needed: dict[str, str] = {}
    for result in results:
        invocation = invocations.get(result.invocation)
        fits = (
            invocation is not None
            and invocation.at < baseline.before
            and baseline.subject.items() <= invocation.subject.items()
        )
        if invocation is None or not (fits and result.counts and result.verdict in ("pass", "fail")):
            continue
        for cluster in {"", cluster_of(invocation)}:
            if seen[result.scenario, cluster] < (baseline.clusters.get(cluster, 0) if cluster else baseline.newest):
                seen[result.scenario, cluster] += 1
                needed.setdefault(result.invocation, f"it is a baseline of {result.scenario} for the gate")
    return needed


def _persistent_clusters(invocations: Sequence[PastInvocation]) -> dict[str, str]:
    """Map invocation ids to the cluster in which they ran, for keeping the last results of each cluster when pruning.

    Clusters that were used by only one CI pipeline are left out, because they would prevent all pruning.
    """
    return {
        one.invocation: name
        for name, own in group_by_cluster(invocations).items()
        if name and not is_single_fanout(own)
        for one in own
    }


def _recency_keep_reasons(
    results: Iterable[ResultOutline], clusters: Mapping[str, str], rules: RetentionRules
) -> dict[str, str]:
    """Return, by invocation id, the reason to keep each invocation with one of the last results or the last pass.

    ``results`` are newest first.
    """
    seen: dict[tuple[str, str], int] = defaultdict(int)
    good: set[tuple[str, str]] = set()
    needed: dict[str, str] = {}
    for result in results:
        cluster = clusters.get(result.invocation)
        for label in (result.scenario, f"{result.scenario} in {cluster}") if cluster else (result.scenario,):
            group = (label, result.environment_class)
            if seen[group] < rules.keep_last:
                needed.setdefault(result.invocation, f"one of the last {rules.keep_last} results of {label}")
            seen[group] += 1
            if result.verdict == "pass" and result.counts and group not in good:
                good.add(group)
                needed.setdefault(result.invocation, f"the last passing result of {label}")
    return needed
