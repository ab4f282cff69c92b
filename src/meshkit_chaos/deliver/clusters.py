"""The check that a failure cause has recovered in every cluster in which it occurred.

A cause in many clusters is reported once. Passes in other clusters prove nothing about a cluster that fails. The only I/O is
queries to the history.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final

from msgspec import structs

from meshkit_chaos.deliver.branches import SHARED
from meshkit_chaos.deliver.cause import UNPROVEN, Cause
from meshkit_chaos.deliver.cause_history import GONE, LINE_RESULTS, CauseHistory, clean_row, renamed, shows
from meshkit_chaos.history.clusters import cluster_of, seen_once
from meshkit_chaos.history.model import Ask, HistoryReader
from meshkit_chaos.judge.verdict import VerdictName

_FAILURES: Final = (10, 5000)
"""How many failures to read, first and at most. A cluster that still fails is nearly always among the newest few."""


def others_are_clean(history: HistoryReader, around: CauseHistory, members: Sequence[Cause], *, branch: str, row: int) -> bool:
    """Return whether each other cluster with these causes has since had ``streak`` clean results, or is retired."""
    subject = {"branch": branch} if branch not in ("", SHARED) else {}
    for cause in members:
        names = (cause.scenario, *(was for was, now in around.former.items() if now == cause.scenario))
        for cluster in _showing(history, around, cause, Ask(scenarios=names, subject=subject)):
            found = history.results(Ask(scenarios=names, subject={"cluster": cluster, **subject}, newest=LINE_RESULTS))
            line = tuple(one for one in renamed(found, around.former) if one.environment_class == cause.environment_class)
            if not line or line[0].at < around.invocation.at - GONE.ns:
                continue
            if not around.cluster and seen_once(line):  # a temporary cluster: its successors were counted
                continue
            there = {(cause.scenario, cause.environment_class): line}
            if clean_row(replace(around, line=there, every=there), [cause], branch) < row:
                return False
    return True


def _showing(history: HistoryReader, around: CauseHistory, cause: Cause, ask: Ask) -> Iterator[str]:
    """Yield the other clusters in which a failure cause occurred, the most recent first."""
    verdicts: tuple[VerdictName, ...] = ("inconclusive", "invalid", "not-run") if cause.kind in UNPROVEN else ("fail",)
    seen = {"", cluster_of(around.invocation)}
    for newest in _FAILURES:
        bad = history.results(structs.replace(ask, environment_class=cause.environment_class, verdicts=verdicts, newest=newest))
        for one in renamed(bad, around.former):
            if cluster_of(one) not in seen and shows(one, cause):
                seen.add(cluster_of(one))
                yield cluster_of(one)
        if len(bad) < newest or not any(map(cluster_of, bad)):
            return
