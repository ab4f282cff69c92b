"""Look up the binaries that were tested on a commit, for a release that publishes those binaries."""

from __future__ import annotations

from typing import Final

from meshkit_chaos.history.data_model import HistoryReader, PastScenario, ResultQuery

TESTED: Final = "tested"
"""The value of ``--digest`` that stands for the binaries that were last tested on the commit."""


def last_tested_digests(history: HistoryReader, commit: str) -> tuple[str, ...]:
    """Return the digests of the binaries in the commit's newest result from each environment and cluster."""
    newest: dict[tuple[str, str], PastScenario] = {}
    results = history.results(ResultQuery(subject={"commit": commit}))
    for result in (one for one in results if deployed_digests(one) and not (one.context.edited_files or one.context.checkout)):
        newest.setdefault((result.environment_class, result.subject.get("cluster", "")), result)
    return tuple(sorted(set().union(*map(deployed_digests, newest.values()))))


def deployed_digests(result: PastScenario) -> set[str]:
    """Return the digests of the binaries that a result's runs deployed."""
    return {digest for run in result.runs for digest in run.binaries.values() if digest}
