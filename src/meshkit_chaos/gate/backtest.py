"""Replays the gate over past builds, with the history as it was at each of them."""

from collections.abc import Hashable, Iterable
from typing import Final

from msgspec import Struct

from meshkit_chaos.base.formatting import format_count
from meshkit_chaos.gate.evaluation import evaluate_gate
from meshkit_chaos.gate.evidence.branches import find_default_ref
from meshkit_chaos.gate.evidence.sources import Sources, open_sources
from meshkit_chaos.gate.model import BLOCKED, Decision
from meshkit_chaos.gate.overrides.model import Overrides
from meshkit_chaos.gate.policy.model import Policy
from meshkit_chaos.gate.subject import Subject
from meshkit_chaos.history.in_memory import HistoryAsOf
from meshkit_chaos.history.model import HistoryReader, PastInvocation, ResultQuery
from meshkit_chaos.history.store import History
from meshkit_chaos.history.views.clusters import build_labels, cluster_of, is_same_fanout
from meshkit_chaos.slo import Duration


class ReplayedDecision(Struct, frozen=True, kw_only=True):
    """A past invocation, and the decision that the policy would have made about its build right afterwards."""

    invocation: str
    at: int
    subject: dict[str, str]
    decision: Decision


class Backtest(Struct, frozen=True, kw_only=True):
    """The outcome of replaying a policy over the history, oldest invocation first.

    ``unknown``: the number of invocations that were skipped because they do not identify a build.
    """

    replayed: tuple[ReplayedDecision, ...]
    unknown: int

    @property
    def blocked(self) -> tuple[ReplayedDecision, ...]:
        return tuple(one for one in self.replayed if not one.decision.open)

    @property
    def sentence(self) -> str:
        blocked = self.blocked
        failed = sum(one.decision.exit_code == BLOCKED for one in blocked)
        summary = f"would have blocked {len(blocked)} of {format_count(len(self.replayed), 'invocation')}"
        why = (
            f": {failed} because of a failure or a regression, {len(blocked) - failed} because of missing results"
            if blocked
            else ""
        )
        skipped = f"; {self.unknown} more were skipped because they do not identify a build" if self.unknown else ""
        return summary + why + skipped


def run_backtest(reader: HistoryReader, policy: Policy, *, since: int | None, history: History | None = None) -> Backtest:
    """Compute what a gate policy would have decided after each past pipeline since a time, without overrides.

    With the ``history`` behind the reader, git is used too. A build then counts as blocked only if it is blocked both with its
    own scenarios and with today's, because the default branch has scenarios that did not exist then.
    """
    refs = dict.fromkeys((None, find_default_ref(policy) if history else None))
    replayed, unknown = [], 0
    for pipeline in reversed(_group_into_pipelines(reader, policy, reader.invocations(since=since))):
        last = pipeline.last
        subject = Subject(pairs=last.subject, digests=tuple(sorted(set[str]().union(*pipeline.digests.values()))))
        if not subject.known(policy.match):
            unknown += 1
            continue
        # Results carry the start time of their invocation, so all of them are visible one nanosecond later.
        now = last.at + 1
        past = HistoryAsOf(reader, now)
        in_git = (open_sources(history, past, policy, subject, now=now, ref=ref) for ref in refs if history)
        decisions = (
            evaluate_gate(one, Overrides()) for one in (in_git if history else [Sources(past, policy, subject, now=now)])
        )
        first = next(decisions)
        decision = first if first.open else next((one for one in decisions if one.open), first)
        replayed.append(ReplayedDecision(invocation=last.invocation, at=last.at, subject=last.subject, decision=decision))
    return Backtest(replayed=tuple(replayed), unknown=unknown)


class _Pipeline(Struct):
    """The invocations that tested one build together. ``digests``: the deployed binaries, by cluster and scenario."""

    last: PastInvocation
    digests: dict[tuple[str, str], set[str]]


def _group_into_pipelines(reader: HistoryReader, policy: Policy, invocations: Iterable[PastInvocation]) -> list[_Pipeline]:
    """Group the clusters, shards and retries of each build, newest first. The gate is checked once, after the last one."""
    found = []
    by_build: dict[Hashable, _Pipeline] = {}
    for invocation in invocations:
        labels = build_labels(invocation)
        build = (labels["commit"], labels.get("branch")) if "commit" in labels else frozenset(labels.items())
        later = by_build.get(build)
        digests = {} if policy.match == "commit" else _deployed_digests(reader, invocation)
        rebuilt = later is not None and any(later.digests.get(key, own) != own for key, own in digests.items())
        identified = not rebuilt if policy.match == "digest" else "commit" in labels
        if later is not None and identified and is_same_fanout(invocation, later.last):
            later.digests = digests | later.digests
        else:
            by_build[build] = _Pipeline(invocation, digests)
            found.append(by_build[build])
    return found


def _deployed_digests(reader: HistoryReader, invocation: PastInvocation) -> dict[tuple[str, str], set[str]]:
    """Return the digests of the binaries that an invocation's runs deployed, by cluster and scenario."""
    query = ResultQuery(since=invocation.at, before=invocation.at + 1)
    return {
        (cluster_of(result), result.scenario): digests
        for result in reader.results(query)
        if result.invocation == invocation.invocation
        and (digests := {digest for run in result.runs for digest in run.binaries.values()})
    }


MINIMUM_WINDOW: Final = Duration.parse("11d")
"""Longer than the ten nights of rule 6."""
_MAXIMUM: Final = Duration.parse("365d")
"""Options accept no duration of more than a year."""
_DAY: Final = Duration.parse("1d")


def pass_window(policy: Policy) -> Duration | None:
    """Return the value of ``history pull --passes-since`` for a policy, or None if the policy needs the whole history.

    A baseline can have any age, and so can the pass that ends a known failure.
    """
    if any(one.regression for one in policy.requirements) or not all(one.is_intermittent for one in policy.known_failures):
        return None
    periods = [
        *(requirement.fresh.ns for requirement in policy.requirements),
        *(requirement.failures.nights * _DAY.ns for requirement in policy.requirements if requirement.failures),
        *(period.ns for period in policy.exercised_within.values()),
        policy.nightly.grace.ns if policy.nightly else 0,
    ]
    window = max(MINIMUM_WINDOW.ns, max(periods) + _DAY.ns)  # the extra day allows for clocks that differ
    return Duration(window) if window <= _MAXIMUM.ns else None
