"""Search the injection window for the offset at which a fault does the most harm.

The search first spreads injections evenly over the window, and then refines around the worst offset until its budget is used
up. It assumes no particular shape, because the recovery time may jump at one point of the system's cycle and then fall slowly.
Each step halves the wider of the two gaps next to the worst offset. Once both gaps are narrow, the worst offset is repeated.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from meshkit_chaos.plan import seeded_injection_offset
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.model import Finding, Verdict

_EXPLORATION_SHARE: Final = 0.5
"""The share of the budget that is spent on covering the window evenly."""
_RESOLUTION: Final = 64
"""A gap of at most the window divided by this is not halved, because readiness times vary by as much."""


@dataclass(frozen=True, slots=True, kw_only=True)
class WorstOffsetSearch:
    """A search for the injection offset with the worst result.

    It makes at most ``runs`` runs, and starts none after ``time_budget``. ``seed`` determines the first of the evenly spread
    offsets.
    """

    seed: int
    runs: int
    time_budget: Duration | None = None

    def next_offset(self, window: Duration, verdicts: Sequence[Verdict], *, elapsed_ns: int) -> Duration | None:
        """Return the injection offset of the next run, given the verdicts so far, or None if the budget is used up."""
        spent = max(len(verdicts) / self.runs, elapsed_ns / self.time_budget.ns if self.time_budget else 0)
        if spent >= 1:
            return None
        worst = find_worst_run(verdicts)
        if spent < _EXPLORATION_SHARE or worst is None:
            return seeded_injection_offset(window, seed=self.seed + len(verdicts))
        return _refine_offset(worst[0].moment or 0, [verdict.moment or 0 for verdict in verdicts], window)


def _refine_offset(worst: int, tried: Iterable[int], window: Duration) -> Duration:
    """Return the middle of the wider gap between the worst offset and its tried neighbours, all given in ns.

    If both gaps are already narrow, return the worst offset itself.
    """
    offsets = list(tried)
    before = max((offset for offset in offsets if offset < worst), default=0)
    after = min((offset for offset in offsets if offset > worst), default=window.ns)
    start, end = max((before, worst), (worst, after), key=lambda gap: gap[1] - gap[0])
    return Duration(worst if (end - start) * _RESOLUTION <= window.ns else (start + end) // 2 // 10**6 * 10**6)


def find_worst_run(verdicts: Iterable[Verdict]) -> tuple[Verdict, Finding] | None:
    """Return the verdict and the finding with the worst result for an objective, or None if none was measured.

    Invalid runs and runs that did not start are ignored.
    """
    found = [
        (verdict, finding)
        for verdict in verdicts
        if verdict.verdict not in ("invalid", "not-run")
        for finding in verdict.findings
        if not finding.informational and _has_measurement(finding)
    ]
    return max(found, key=lambda pair: _severity_key(pair[1]), default=None)


def _has_measurement(finding: Finding) -> bool:
    """Return whether a finding has a measured time or share that can be ranked.

    A time without an upper bound counts only if it failed. Otherwise it shows only that the end was not observed.
    """
    if finding.measured is None:
        return finding.share is not None
    return finding.measured.hi is not None or finding.verdict == "fail"


def _severity_key(finding: Finding) -> tuple[bool, bool, float, int]:
    """Return a sort key that ranks failures highest, then unbounded times, then the share of the limit used."""
    failed = finding.verdict == "fail"
    if (time := finding.measured) is not None:
        # The upper bound of an undecided time may only reflect missing samples.
        longest = time.lo if time.hi is None or finding.verdict == "inconclusive" else time.hi
        return failed, time.hi is None, longest / (time.limit or 1), time.lo
    share = finding.share
    return failed, False, share.bad / (share.observed or 1) if share is not None else 0.0, 0
