"""Look up the binaries that were tested on a commit, for a release that publishes those binaries."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from meshkit_chaos.history.data_model import HistoryReader, PastScenario, ResultQuery

TESTED: Final = "tested"
"""The value of ``--digest`` that stands for the binaries that were last tested on the commit."""


def last_tested_digests(history: HistoryReader, commit: str) -> tuple[str, ...]:
    """Return the digests of the binaries in the commit's newest result from each environment and cluster."""
    newest: dict[tuple[str, str], PastScenario] = {}
    for result in filter(deployed_digests, committed_builds_first(history.results(ResultQuery(subject={"commit": commit})))):
        newest.setdefault((result.environment_class, result.subject.get("cluster", "")), result)
    return tuple(sorted(set().union(*map(deployed_digests, newest.values()))))


def committed_builds_first(results: Iterable[PastScenario]) -> list[PastScenario]:
    """Return the results that may have deployed their commit's binaries, without a developer's runs of edited source.

    Runs on an outdated environment are left out too. Runs from another commit's checkout come last, because
    that commit may or may not have the same code.
    """
    committed = (one for one in results if not (one.context.outdated or (one.context.is_experiment and one.context.edited)))
    return sorted(committed, key=lambda one: bool(one.context.checkout))


def deployed_digests(result: PastScenario) -> set[str]:
    """Return the digests of the binaries that a result's runs deployed."""
    return {digest for run in result.runs for digest in run.binaries.values() if digest}
