"""Backtesting of a policy: its decision after each past invocation, from the results known at the time."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from msgspec import Struct

from meshkit_chaos.gate.candidate_build_matching import Subject
from meshkit_chaos.gate.decision_data_model import BLOCKED, Decision
from meshkit_chaos.gate.evidence_collection import gather_evidence
from meshkit_chaos.gate.policy_data_model import Policy
from meshkit_chaos.gate.policy_evaluation import decide
from meshkit_chaos.gate.relaxed_scenarios import ScenarioSources
from meshkit_chaos.gate.scenario_filter_by_branch import restrict_to_branch
from meshkit_chaos.history.data_model import HistoryReader, PastInvocation, ResultQuery
from meshkit_chaos.history.in_memory import HistoryAsOf
from meshkit_chaos.history.result_grouping_by_cluster import build_labels, cluster_of, is_same_fanout
from meshkit_chaos.text_formatting import format_count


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
        """The replayed invocations for which the gate would have been closed."""
        return tuple(one for one in self.replayed if not one.decision.open)

    @property
    def sentence(self) -> str:
        """A one-line summary of how many invocations would have been blocked, and why."""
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


def run_backtest(
    reader: HistoryReader, policy: Policy, *, since: int | None, before: int | None, sources: ScenarioSources | None = None
) -> Backtest:
    """Compute what a gate policy would have decided after each past invocation in a time range, without overrides.

    ``sources`` shows which scenarios each branch had at the time.
    """
    replayed, unknown = [], 0
    for invocation in reversed(_last_of_each_fanout(reader.invocations(since=since, before=before))):
        subject = _invocation_subject(reader, invocation)
        if not subject.known(policy.match):
            unknown += 1
            continue
        # Results carry the start time of their invocation, so all of them are visible one nanosecond later.
        now = invocation.at + 1
        past_reader = HistoryAsOf(reader, now)
        evidence = gather_evidence(past_reader, policy, subject, now=now)
        decision = decide(policy, evidence, subject=subject, now=now)
        if sources is not None and not decision.open:  # read records only when needed
            evidence = restrict_to_branch(evidence, past_reader, policy, subject, sources)
            decision = decide(policy, evidence, subject=subject, now=now)
        replayed.append(
            ReplayedDecision(invocation=invocation.invocation, at=invocation.at, subject=invocation.subject, decision=decision)
        )
    return Backtest(replayed=tuple(replayed), unknown=unknown)


def _last_of_each_fanout(invocations: Iterable[PastInvocation]) -> list[PastInvocation]:
    """Keep only the last invocation of each build that fanned out to several clusters.

    The gate is checked once, after the last cluster has run. Input and output are newest first.
    """
    found = []
    last: dict[frozenset[tuple[str, str]], PastInvocation] = {}
    for invocation in invocations:
        build = frozenset(build_labels(invocation).items())
        later = last.get(build)
        if later is None or cluster_of(invocation) in ("", cluster_of(later)) or not is_same_fanout(invocation, later):
            last[build] = invocation
            found.append(invocation)
    return found


def _invocation_subject(reader: HistoryReader, invocation: PastInvocation) -> Subject:
    """Return the build that an invocation tested: its labels, such as the commit, and the digests of its binaries."""
    return Subject(pairs=invocation.subject, digests=tuple(sorted(set(_deployed_digests(reader, invocation)))))


def _deployed_digests(reader: HistoryReader, invocation: PastInvocation) -> Iterator[str]:
    """Yield the digests of the binaries that an invocation's runs deployed."""
    query = ResultQuery(scenarios=invocation.announced, since=invocation.at, before=invocation.at + 1)
    for result in reader.results(query):
        if result.invocation == invocation.invocation:
            for run in result.runs:
                yield from run.binaries.values()
