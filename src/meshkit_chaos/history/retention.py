"""The retention rules, which decide for each old invocation whether it is kept, and why.

Anything that a later gate decision may need is kept: the newest results of each scenario in each environment class and cluster,
the last pass, every result of a subject that the rules name, and the baselines of a gate policy.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from meshkit_chaos.history.clusters import by_cluster, cluster_of, seen_once
from meshkit_chaos.history.model import Outline, PastInvocation
from meshkit_chaos.slo import Duration


@dataclass(frozen=True, slots=True, kw_only=True)
class ComparedReleases:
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
    compared: ComparedReleases | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Fate:
    """Whether an old invocation is kept. ``kept`` is the reason to keep it, or empty if it is to be pruned."""

    invocation: PastInvocation
    kept: str


def fates(
    invocations: Sequence[PastInvocation], results: Iterable[Outline], rules: RetentionRules, *, now: int
) -> tuple[Fate, ...]:
    """Decide for each invocation beyond the retention period whether it is kept or pruned, newest first."""
    every = tuple(results)
    by_name = {one.invocation: one for one in invocations}
    needed = {**_compared(every, by_name, rules), **_needed(every, _lasting_clusters(invocations), rules)}
    return tuple(
        Fate(invocation=one, kept=_subject(one, rules) or needed.get(one.invocation, ""))
        for one in invocations
        if one.at < now - (rules.keep if one.verdict == "pass" else max(rules.keep, rules.keep_failing)).ns
    )


def _subject(one: PastInvocation, rules: RetentionRules) -> str:
    """Return the reason to keep an invocation because of its subject labels, or an empty string."""
    for key, value in rules.keep_subjects.items():
        if key in one.subject and value in ("", one.subject[key]):
            return f"its subject has {key}={one.subject[key]}"
    return ""


def _compared(results: Iterable[Outline], invocations: Mapping[str, PastInvocation], rules: RetentionRules) -> dict[str, str]:
    """Return, by invocation id, the reason to keep each invocation that belongs to a gate's baseline."""
    asked = rules.compared
    if asked is None:
        return {}
    seen: dict[tuple[str, str], int] = defaultdict(int)
    needed: dict[str, str] = {}
    for one in results:
        about = invocations.get(one.invocation)
        fits = about is not None and about.at < asked.before and asked.subject.items() <= about.subject.items()
        if about is None or not (fits and one.counts and one.verdict in ("pass", "fail")):
            continue
        for cluster in {"", cluster_of(about)}:
            if seen[one.scenario, cluster] < (asked.clusters.get(cluster, 0) if cluster else asked.newest):
                seen[one.scenario, cluster] += 1
                needed.setdefault(one.invocation, f"it is a baseline of {one.scenario} for the gate")
    return needed


def _lasting_clusters(invocations: Sequence[PastInvocation]) -> dict[str, str]:
    """Map invocation ids to their cluster, leaving out single-use clusters, which would prevent all pruning."""
    return {one.invocation: name for name, own in by_cluster(invocations).items() if name and not seen_once(own) for one in own}


def _needed(results: Iterable[Outline], clusters: Mapping[str, str], rules: RetentionRules) -> dict[str, str]:
    """Return, by invocation id, the reason to keep each invocation with one of the last results or the last pass.

    ``results`` are newest first.
    """
    seen: dict[tuple[str, str], int] = defaultdict(int)
    good: set[tuple[str, str]] = set()
    needed: dict[str, str] = {}
    for one in results:
        cluster = clusters.get(one.invocation)
        for what in (one.scenario, f"{one.scenario} in {cluster}") if cluster else (one.scenario,):
            where = (what, one.environment_class)
            if seen[where] < rules.keep_last:
                needed.setdefault(one.invocation, f"one of the last {rules.keep_last} results of {what}")
            seen[where] += 1
            if one.verdict == "pass" and one.counts and where not in good:
                good.add(where)
                needed.setdefault(one.invocation, f"the last passing result of {what}")
    return needed
