"""The results of a scenario test at injection offsets spread evenly over a simulated system's cycle.

How long a system lacks a leader depends on the point in the lease cycle at which the leader crashes. One run tests only one
offset, whereas a sweep shows the share of offsets with each verdict.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import count
from typing import Final

from meshkit_chaos.judge.injection_offset_coverage import format_recovery_times, summarize_injections
from meshkit_chaos.judge.verdict_and_finding_types import Verdict, VerdictName, worst_verdict
from meshkit_chaos.plan import seeded_injection_offset
from meshkit_chaos.scenario.scenario_test_model import OffsetQuantifier
from meshkit_chaos.slo import Duration
from meshkit_chaos.text_formatting import format_count, format_duration, format_share

_OFFSET_COUNT: Final = 20
_SEED_COUNT: Final = 1000  # starting seeds to try; a run may have any
_VERDICT_PHRASES: Final[dict[VerdictName, str]] = {
    "not-run": "does not run",
    "invalid": "is invalid",
    "fail": "fails",
    "inconclusive": "is inconclusive",
    "pass": "passes",
}


@dataclass(frozen=True, slots=True, kw_only=True)
class SweepRun:
    """The verdict at one injection offset, and how it differs from the test's expectation."""

    verdict: Verdict
    differences: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class OffsetSweep:
    """The runs of a scenario test with its fault injected at times spread evenly over a cycle of the simulated system.

    ``cycle`` is the period, such as that of lease renewals. ``runs`` are in order of injection offset.
    """

    cycle: Duration
    runs: tuple[SweepRun, ...]

    def share(self, verdict: VerdictName) -> float:
        """Return the share of injection offsets that led to this verdict."""
        return sum(run.verdict.verdict == verdict for run in self.runs) / len(self.runs)

    def runs_to_find_failure(self) -> int | None:
        """Return how many runs, spread over the cycle, hit a failing injection offset in 95 % of cases.

        Returns None if all offsets fail or none does.
        """
        fails = [run.verdict.verdict == "fail" for run in self.runs]
        if all(fails) or not any(fails):
            return None
        needed = sorted(self._runs_until_failure(seed, fails) for seed in range(_SEED_COUNT))
        return needed[_SEED_COUNT * 95 // 100 - 1]

    def _runs_until_failure(self, first_seed: int, fails: Sequence[bool]) -> int:
        """Count the runs, with consecutive seeds, that it takes until one injects its fault at a failing point of the cycle.

        ``fails`` has a flag for each equal part of the simulated system's cycle.
        """
        offsets = (seeded_injection_offset(self.cycle, seed=first_seed + number).ns for number in count())
        return next(number for number, offset in enumerate(offsets, start=1) if fails[offset * len(fails) // self.cycle.ns])

    def describe(self) -> str:
        """Return a sentence with the share of injection offsets for each verdict, and the recovery times."""
        several = format_count(len(self.runs), "injection offset")
        shares = {verdict: self.share(verdict) for verdict in _VERDICT_PHRASES if self.share(verdict)}
        if len(shares) == 1:
            summary = f"{_VERDICT_PHRASES[next(iter(shares))]} at each of {several}"
        else:
            parts = (
                f"{_VERDICT_PHRASES[verdict]} at {format_share(share)}"
                for verdict, share in shares.items()
                if verdict != "pass"
            )
            summary = f"{', '.join(parts)} of {several}"
        found = summarize_injections([run.verdict for run in self.runs])
        times = format_recovery_times(found.strikes) if found is not None else ""
        return f"{summary} over {format_duration(self.cycle.ns)}" + (f": recovery took {times}" if times else "")


def sweep_offsets(cycle: Duration) -> tuple[Duration, ...]:
    """Return evenly spread delays at which to inject a fault: the midpoints of equal parts of the period ``cycle``."""
    return tuple(Duration(cycle.ns * (2 * number + 1) // (2 * _OFFSET_COUNT)) for number in range(_OFFSET_COUNT))


def describe_sweep_mismatches(
    tested: Verdict, mismatches: Sequence[str], sweep: OffsetSweep, *, wanted: OffsetQuantifier | None
) -> tuple[str, ...]:
    """Return sentences on how a test missed its expectation, taking all injection offsets into account.

    ``mismatches`` are the differences at the tested offset. If ``wanted`` is ``some``, one offset with the expected result is
    enough.
    """
    unexpected = [run for run in sweep.runs if run.differences]
    if wanted == "some":
        return tuple(mismatches) if mismatches and len(unexpected) == len(sweep.runs) else ()
    if mismatches or not unexpected:
        return tuple(mismatches)
    elsewhere = worst_verdict(run.verdict.verdict for run in unexpected)
    return (
        f"{_VERDICT_PHRASES[tested.verdict]} at the tested injection offset, {_VERDICT_PHRASES[elsewhere]} at others",
        next(run.differences[0] for run in unexpected if run.verdict.verdict == elsewhere),
    )
