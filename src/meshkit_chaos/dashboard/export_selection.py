"""Selects the invocations and runs that get their own pages in a static export, which bounds the export's size."""

from collections.abc import Iterable, Sequence
from itertools import islice
from typing import Final

from msgspec import Struct

from meshkit_chaos.history.model import OverviewReader, PastInvocation

DEFAULT_PAGES: Final = 200
"""The number of invocations, and the number of runs, that get their own page by default."""
_PASS_AGEING: Final = 10
"""How many times faster a pass ages than any other verdict."""


class ExportSelection(Struct, frozen=True, kw_only=True):
    """The ids of the invocations that get a page, and of the runs that get a page, by invocation.

    ``summarized`` has the invocation of every run that is shown on such an invocation's page.
    """

    invocations: tuple[str, ...]
    runs: dict[str, set[str]]
    summarized: dict[str, str]


def select_detailed(invocations: Sequence[PastInvocation], count: int = DEFAULT_PAGES) -> tuple[str, ...]:
    """Return the ids of the invocations that get a page, most important first. The input may be in any order.

    Run pages and downloads come only from these invocations. They include every one of the newest ``count`` that did not pass.
    """
    newest_first = sorted(invocations, key=lambda past: (past.at, past.invocation), reverse=True)
    return _prioritize(((past.invocation, past.verdict) for past in newest_first), count)


def select_pages(reader: OverviewReader, max_runs: int = DEFAULT_PAGES) -> ExportSelection:
    """Select the invocations and runs of an export. More runs than the default also raise the number of invocations."""
    count = max(max_runs, DEFAULT_PAGES)
    invocations = select_detailed(reader.newest(count * _PASS_AGEING), count)
    candidates = [
        ((result.invocation, run.run), run.verdict)
        for _, results in filter(None, map(reader.invocation, invocations))
        for result in results
        for run in result.runs
    ]
    runs: dict[str, set[str]] = {}
    for invocation, run in _prioritize(candidates, max_runs):
        runs.setdefault(invocation, set()).add(run)
    return ExportSelection(
        invocations=invocations, runs=runs, summarized={run: invocation for (invocation, run), _ in candidates}
    )


def _prioritize[K, Key](verdicts: Iterable[tuple[K, str]], count: int) -> tuple[K, ...]:
    """Return the ``count`` keys with the lowest age. The age is the position, multiplied for a pass."""
    candidates = islice(verdicts, count * _PASS_AGEING)  # any later key is older than each of the first ``count``
    ages = {key: age * (_PASS_AGEING if verdict == "pass" else 1) for age, (key, verdict) in enumerate(candidates)}
    return tuple(sorted(ages, key=ages.__getitem__)[:count])
