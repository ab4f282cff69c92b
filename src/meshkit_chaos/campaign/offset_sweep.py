"""The results of a scenario test at injection offsets spread evenly over a simulated system's cycle.

How long a system lacks a leader depends on the point in the lease cycle at which the leader crashes. One run tests only one
offset, whereas a sweep shows the share of offsets with each verdict.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import count
from typing import Final

from meshkit_chaos.judge.offset_coverage import format_recovery_times, summarize_injections
from meshkit_chaos.judge.verdict import Verdict, VerdictName, worst_verdict
from meshkit_chaos.plan import seeded_injection_offset
from meshkit_chaos.scenario.simulated_world import OffsetQuantifier
from meshkit_chaos.slo import Duration
from meshkit_chaos.text_formatting import format_count, format_duration, format_share

_STRIKES: Final = 20
_CASES: Final = 1000  # starting seeds to try; a run may have any
_COMES: Final[dict[VerdictName, str]] = {
    "not-run": "does not run",
    "invalid": "is invalid",
    "fail": "fails",
    "inconclusive": "is inconclusive",
    "pass": "passes",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Struck:
    """The verdict at one injection offset, and how it differs from the test's expectation."""

    verdict: Verdict
    differences: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Sweep:
    """The runs of a scenario test at injection offsets spread evenly over one ``cycle``, in order of offset."""

    cycle: Duration
    strikes: tuple[Struck, ...]

    def share(self, verdict: VerdictName) -> float:
        """Return the share of injection offsets that led to this verdict."""
        return sum(one.verdict.verdict == verdict for one in self.strikes) / len(self.strikes)

    def runs_to_find(self) -> int | None:
        """Return how many runs, spread over the cycle, hit a failing injection offset in 95 % of cases.

        Returns None if all offsets fail or none does.
        """
        fails = [one.verdict.verdict == "fail" for one in self.strikes]
        if all(fails) or not any(fails):
            return None
        needed = sorted(self._runs_from(seed, fails) for seed in range(_CASES))
        return needed[_CASES * 95 // 100 - 1]

    def _runs_from(self, first: int, fails: Sequence[bool]) -> int:
        """Count the runs with consecutive seeds until one gets an offset in a part of the cycle that ``fails``."""
        moments = (seeded_injection_offset(self.cycle, seed=first + number).ns for number in count())
        return next(number for number, moment in enumerate(moments, start=1) if fails[moment * len(fails) // self.cycle.ns])

    def told(self) -> str:
        """Return a sentence with the share of injection offsets for each verdict, and the recovery times."""
        several = format_count(len(self.strikes), "injection offset")
        shares = {verdict: self.share(verdict) for verdict in _COMES if self.share(verdict)}
        if len(shares) == 1:
            said = f"{_COMES[next(iter(shares))]} at each of {several}"
        else:
            parts = (f"{_COMES[verdict]} at {format_share(share)}" for verdict, share in shares.items() if verdict != "pass")
            said = f"{', '.join(parts)} of {several}"
        found = summarize_injections([one.verdict for one in self.strikes])
        times = format_recovery_times(found.strikes) if found is not None else ""
        return f"{said} over {format_duration(self.cycle.ns)}" + (f": recovery took {times}" if times else "")


def moments_over(cycle: Duration) -> tuple[Duration, ...]:
    """Return the injection offsets of a sweep: the midpoints of equal parts of the cycle."""
    return tuple(Duration(cycle.ns * (2 * number + 1) // (2 * _STRIKES)) for number in range(_STRIKES))


def over_the_cycle(tested: Verdict, own: Sequence[str], sweep: Sweep, *, wanted: OffsetQuantifier | None) -> tuple[str, ...]:
    """Return sentences on how a test missed its expectation, taking all injection offsets into account.

    ``mismatches`` are the differences at the tested offset. If ``wanted`` is ``some``, one offset with the expected result is
    enough.
    """
    other = [one for one in sweep.strikes if one.differences]
    if wanted == "some":
        return tuple(own) if own and len(other) == len(sweep.strikes) else ()
    if own or not other:
        return tuple(own)
    elsewhere = worst_verdict(one.verdict.verdict for one in other)
    return (
        f"{_COMES[tested.verdict]} at the tested injection offset, {_COMES[elsewhere]} at others",
        next(one.differences[0] for one in other if one.verdict.verdict == elsewhere),
    )
