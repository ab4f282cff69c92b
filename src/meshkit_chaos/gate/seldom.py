"""The check for a scenario that passed for this build, but failed in more recent nights than the policy allows."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from msgspec import structs

from meshkit_chaos.clock import minute
from meshkit_chaos.gate.cases import RequiredScenario, how_it_passed, item_of
from meshkit_chaos.gate.decision import GOOD, Item
from meshkit_chaos.gate.mending import LATELY, STRIKES, by_todays_limits, failed_window, passed_since, spread
from meshkit_chaos.gate.nights import first_of, nights
from meshkit_chaos.gate.overrides import Override
from meshkit_chaos.gate.policy import Failures, Policy
from meshkit_chaos.gate.remedies import moments_command, nights_command
from meshkit_chaos.gate.selecting import by_file
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.gate.waiving import RefusedOverride, accepts_nights, missed
from meshkit_chaos.history.clusters import cluster_of
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.judge.phrases import counted

_NEXT_NIGHT = 86_400 * 10**9
"""A release branch inherits the nights of the default branch up to the one that tested its fork point."""


def too_often(about: RequiredScenario, policy: Policy) -> Item | None:
    """Return a failing item if a scenario that the build passed has failed in too many recent nights."""
    limit = limit_of(about)
    failed, tried = failed_nights(about, policy)
    if limit is None or len(failed) <= limit.at_most or about.seldom:
        return None
    since = minute(first_of(limit, now=about.now))
    sentence = f"it failed on {len(failed)} of {counted(tried, 'night')} since {since}, most recently at {minute(failed[0].at)}"
    sentence += f" in {cluster_of(failed[0])}" if cluster_of(failed[0]) else ""
    allowed = f"at most {limit.at_most} of {limit.nights} nights may fail"
    remedy = "fix the cause, and wait for enough passing nightly runs"
    commands: list[str] = []
    if about.requirement.failures is None:
        weakest = ((_least_mended(one, policy, limit), one) for one in _by_failing_file(about, failed))
        (passed, window, cluster), where_failed = min(weakest, key=lambda one: one[0][0])
        if passed >= STRIKES:
            return None
        where = f" in {cluster}" if cluster else ""
        allowed = (
            f"{counted(passed, 'run')} at random injection offsets passed since then{where}, and {STRIKES} are needed to "
            "show that it is fixed"
        )
        command = moments_command(where_failed, STRIKES, window, cluster=cluster)
        commands.append(command)
        remedy = (
            f"if it is fixed, test this build at more injection offsets: start the generated chaos-on-demand "
            f"pipeline with {STRIKES} repeats and keep the results, or run this and import the results: {command}"
        )
    names = dict.fromkeys(name for one in failed for name, verdict in one.objectives.items() if verdict == "fail")
    accept = [nights_command(about, tuple(names), len(failed))] if names else []
    remedy += f"; or accept the {counted(len(failed), 'failing night')} with an override" if accept else ""
    item = item_of(
        about, "failed", f"{how_it_passed(about)}, but {sentence}; {allowed}", remedy=remedy, commands=accept, verdict="pass"
    )
    return structs.replace(item, commands=(*commands, *accept))


def _by_failing_file(about: RequiredScenario, failed: Sequence[PastScenario]) -> list[RequiredScenario]:
    """Split a required scenario by the files in which it failed, if several files have its id.

    Only the runs of a file that failed can show that its defect is fixed.
    """
    variants = {one.file: one for one in about.variants}
    own, every = (by_file(results, about.variants) for results in (about.own, about.nights))
    failing = by_file(
        [one for one in about.nights if one.verdict == "fail" and one.at >= failed[-1].at - _NEXT_NIGHT], about.variants
    )
    return [replace(about, own=own.get(file, ()), nights=every[file], defined=variants[file]) for file in failing] or [about]


def _least_mended(about: RequiredScenario, policy: Policy, limit: Failures) -> tuple[int, int, str]:
    """Return the fewest passing injections since a failure, that failure's window, and its cluster.

    The cluster is empty unless it must pass separately.
    """
    counting, since = _counting(about, policy), first_of(limit, now=about.now)
    failing = {cluster_of(one) for one in counting if one.verdict == "fail" and one.at >= since}
    required = about.defined.scenario.spread.ns if about.defined is not None else 0  # `--spread` cannot widen it
    found = []
    for cluster in (*sorted(failing.intersection(about.requirement.clusters)), ""):
        own, every = ([one for one in results if cluster in ("", cluster_of(one))] for results in (about.own, counting))
        window = min(failed_window(every), required) if required else failed_window(every)
        related = _leading_to(about.subject, about.in_full(every))
        found.append((passed_since(about.in_full(own), related, window), window, cluster))
    return min(found, key=lambda one: one[0])


def _leading_to(subject: Subject, results: Sequence[PastScenario]) -> Sequence[PastScenario]:
    """Return all failures, and the passes of the commits between the failure and the build.

    Other commits may lack the defect, or have a fix that the build lacks.
    """
    if not subject.ancestors:
        return results
    distances = [subject.distance(one) for one in results]
    failed = (distance for one, distance in zip(results, distances, strict=True) if one.verdict == "fail")
    limit = min((distance for distance in failed if distance is not None), default=len(subject.ancestors))
    return [
        one
        for one, distance in zip(results, distances, strict=True)
        if one.verdict == "fail" or (subject.shallow if distance is None else distance <= limit)
    ]


def limit_of(about: RequiredScenario) -> Failures | None:
    """Return the limit on failed nights that applies to a scenario, or None.

    Without a limit in the policy, a failure at a random injection offset counts until enough injections have passed. A build
    whose own failure was accepted is exempt, because it did not pass by luck.
    """
    accepted = any(one.verdict == "fail" for one in about.own)
    return about.requirement.failures or (LATELY if spread(about.nights) and not accepted else None)


def failed_nights(about: RequiredScenario, policy: Policy) -> tuple[tuple[PastScenario, ...], int]:
    """Return one failure per recent failed night on the build's branch, and the number of nights with results."""
    limit = limit_of(about)
    return nights(_counting(about, policy), limit, now=about.now) if limit is not None else ((), 0)


def spent_on_nights(entry: Override, about: RequiredScenario, policy: Policy) -> RefusedOverride | None:
    """Reject an override for failed nights if the build's later failures exceed the rest of its accepted count."""
    own, earlier = (tuple(one for one in results if one.at < entry.created) for results in (about.own, about.nights))
    then = replace(about, own=own, nights=earlier)
    failed, _ = failed_nights(then, policy)
    later = missed((one for one in about.every if one.at >= entry.created), entry.objective)
    if accepts_nights(entry, failed, limit_of(then)) and len(failed) + len(later) > (entry.accept.failing_runs or 0):
        sentence = f"it accepts {entry.accept} for {counted(len(failed), 'earlier night')}, but this build failed afterwards"
        return RefusedOverride("beyond", sentence)
    return None


def _counting(about: RequiredScenario, policy: Policy) -> Sequence[PastScenario]:
    """Return the recent results that count for the build's branch.

    An unprotected branch shares the results of the protected ones. If the policy sets no limit, only results with injection
    offsets count, evaluated with the current limits.
    """
    own = about.subject.branch or (about.newest.subject.get("branch", "") if about.newest is not None else "")
    alone = bool(own) and policy.protects(own)

    def counts(one: PastScenario) -> bool:
        """Return whether a result belongs to the history of the build's branch."""
        branch = one.subject.get("branch", "")
        if one.verdict == "fail" and about.subject.distance(one) is not None:
            return True
        if not alone:
            return branch in ("", own) or policy.protects(branch)
        of_default = branch in policy.default_branches or not one.subject.keys() & {"branch", "tag"}
        inherited = own in policy.default_branches or one.at <= about.subject.forked + _NEXT_NIGHT
        return branch == own or (of_default and inherited)

    counting = list(filter(counts, about.nights))
    return counting if about.requirement.failures is not None else spread(by_todays_limits(counting, about.own))


def seldom_accepted(item: Item, about: RequiredScenario) -> Item:
    """Mark a passing item as waived if overrides accept the scenario's failed nights."""
    if not about.seldom or item.code not in GOOD:
        return item
    entry, used = about.seldom[0], (one.id for one in about.seldom)
    sentence = f"it failed in other nightly runs, which an override accepts: {entry.accept}, by {entry.approver}"
    return structs.replace(item, code="waived", sentence=sentence, overrides=tuple(dict.fromkeys((*item.overrides, *used))))
