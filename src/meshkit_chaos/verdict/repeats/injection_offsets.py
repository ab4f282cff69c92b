"""Which injection offsets a scenario's runs covered, and whether the recovery time depends on the offset.

Only runs that passed or failed count as covering their offset.
"""

import hashlib
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import pairwise
from operator import itemgetter, sub
from typing import Final

from msgspec import structs

from meshkit_chaos.base.formatting import (
    format_count,
    format_duration,
    format_list,
    format_lower_bound,
    format_measured_time,
    format_upper_bound,
)
from meshkit_chaos.verdict.model import Measurement, Strike, Strikes, Verdict

# A deterministic permutation test of whether the recovery time depends on the injection offset.
#
# In a system with a cycle, injections at nearly the same point of the cycle cause nearly the same recovery time. So for each
# possible cycle length, the times are ordered by that point, and the steps between neighbours are summed, except the longest,
# where the cycle restarts. If the offset has no influence, shuffled times give an equally small sum about half the time.
#
# The false positive rate is at most ``SIGNIFICANCE_LEVEL``, even if the times drift or jump once between runs, because the
# offsets of consecutive seeds alternate. The offsets of nightly runs need not, so do not use this test for them.

SIGNIFICANCE_LEVEL: Final = 0.01
"""The probability of reporting a dependence where there is none."""
MIN_INJECTIONS: Final = 7
"""With fewer injections, no order of the times is rare enough to be significant."""
_SHUFFLES: Final = 999
_MIN_INJECTIONS_PER_CYCLE: Final = 3  # shorter cycles look like chance
_MAX_CYCLES: Final = 8  # per window, which should be about one cycle long
_LENGTHS_PER_CYCLE: Final = 4  # lengths tried between whole numbers of cycles per window


def depends_on_offset(injections: Sequence[tuple[int, int]], *, window: int) -> bool:
    """Return whether recovery times depend significantly on when within ``window`` the fault was injected.

    This is a permutation test. ``injections`` are pairs of injection offset and recovery time. Only the order of the times
    matters, so their unit is arbitrary.
    """
    if len(injections) < MIN_INJECTIONS or len({time for _, time in injections}) == 1:
        return False
    offsets = [offset for offset, _ in injections]
    ranks = _ranks([time for _, time in injections])
    orders = [itemgetter(order[-1], *order) for order in dict.fromkeys(_cycle_orders(offsets, window))]
    observed = min(_roughness(order(ranks)) for order in orders)
    allowed = int(SIGNIFICANCE_LEVEL * (_SHUFFLES + 1)) - 1
    for shuffle in _shuffles(len(ranks)):
        shuffled = itemgetter(*shuffle)(ranks)
        allowed -= any(_is_as_smooth(order(shuffled), observed) for order in orders)
        if allowed < 0:
            return False
    return True


def _ranks(times: Sequence[int]) -> list[int]:
    """Return twice the mean rank of each time, so that ties are equal and no single long time dominates."""
    ordered = sorted(times)
    first = {time: index for index, time in reversed(list(enumerate(ordered)))}
    last = {time: index for index, time in enumerate(ordered)}
    return [first[time] + last[time] for time in times]


def _cycle_orders(offsets: Sequence[int], window: int) -> Iterator[tuple[int, ...]]:
    """Yield, for each candidate period of a cycle in the system, the injection offsets' indices sorted by phase.

    The phase is the offset modulo the period. The periods are the detectable fractions of ``window``, the range of possible
    offsets.
    """
    most = min(max(len(offsets) // _MIN_INJECTIONS_PER_CYCLE, 1), _MAX_CYCLES)
    for quarters in range(_LENGTHS_PER_CYCLE, most * _LENGTHS_PER_CYCLE + 1):
        cycle = window * _LENGTHS_PER_CYCLE // quarters
        yield tuple(sorted(range(len(offsets)), key=lambda index: (offsets[index] % cycle, offsets[index])))


def _roughness(cycle: Sequence[int]) -> int:
    """Return how much a cyclic sequence of ranks jumps: the sum of absolute differences between neighbours.

    The largest difference is left out, because the cycle may restart there.
    """
    steps: list[int] = list(map(abs, map(sub, cycle, cycle[1:], strict=False)))
    return sum(steps) - max(steps)


def _is_as_smooth(cycle: Sequence[int], roughness: int) -> bool:
    """Return whether the differences between neighbouring ranks, without the largest, sum to at most ``roughness``.

    This is the comparison of a permutation test. Most shuffles exceed the limit by far, and are rejected after a few steps.
    """
    left, last = roughness + 2 * len(cycle), cycle[0]  # no step is longer than twice the number of ranks
    for rank in cycle:
        left -= rank - last if rank > last else last - rank
        if left < 0:
            return False
        last = rank
    return _roughness(cycle) <= roughness


@lru_cache(maxsize=8)
def _shuffles(count: int) -> tuple[tuple[int, ...], ...]:
    """Return fixed pseudo-random permutations of ``count`` indices, so that evaluating again gives the same result."""
    return tuple(
        tuple(sorted(range(count), key=lambda index: hashlib.sha256(f"{shuffle}/{index}".encode()).digest()))
        for shuffle in range(_SHUFFLES)
    )


def summarize_injections(runs: Sequence[Verdict]) -> Strikes | None:
    """Summarise at which offsets a scenario's runs injected their fault, and how long recovery took at each.

    An offset is the delay from the end of the baseline to the first injection. Return None if no run that passed or failed had
    a window of possible injection times.
    """
    window = next((run.spread for run in runs if run.spread), None)
    decided = [run for run in runs if run.spread == window and run.moment is not None and run.verdict in ("pass", "fail")]
    if window is None or not decided:
        return None
    objective, limit = _tightest_objective(decided)
    several = len({name for run in decided for name in _measurements(run)}) > 1
    unbiased = [
        _injection_result(run, objective) for run in decided if not run.aimed
    ]  # offsets chosen from other results are biased
    coverage = build_coverage(
        [_injection_result(run, objective) for run in decided],
        window=window,
        objective=objective,
        limit=limit,
        dependent=depends_on_offset(
            [(one.moment, _longest_recovery_time(one)) for one in unbiased if one.lo is not None], window=window
        ),
    )
    inconclusive = [run for run in runs if run.spread == window and run.moment is not None and run.verdict == "inconclusive"]
    inconclusive = [run for run in inconclusive if all(run.moment != other.moment for other in decided)]
    undecided = [one for run in inconclusive if (one := _injection_result(run, objective)).lo is not None]
    return structs.replace(
        coverage, sentence=_describe_coverage(coverage, prefix=f"{objective} " if several else "", undecided=undecided)
    )


def build_coverage(
    injections: Iterable[Strike], *, window: int, objective: str, limit: int, dependent: bool = False
) -> Strikes:
    """Summarise how well one or more injections covered the window of possible injection times.

    ``window`` is its length, and ``limit`` the recovery time limit of ``objective``, both in ns. ``dependent`` is whether the
    recovery time is known to depend on when in the window the fault is injected.
    """
    ordered = tuple(sorted(injections, key=lambda injection: injection.moment))
    coverage = Strikes(
        window=window,
        strikes=ordered,
        objective=objective,
        limit=limit,
        missed=longest_gap([injection.moment for injection in ordered], window=window),
        depends=dependent,
        sentence="",
    )
    return structs.replace(coverage, sentence=_describe_coverage(coverage, prefix=""))


def longest_gap(offsets: Sequence[int], *, window: int) -> tuple[int, int]:
    """Return the start and end of the longest stretch from 0 to ``window`` without any of the sorted injection times."""
    return max(pairwise((0, *offsets, window)), key=lambda pair: pair[1] - pair[0])


def _measurements(run: Verdict) -> dict[str, Measurement]:
    """Return a run's measured recovery times by objective id, without informational objectives."""
    judged = (finding for finding in run.findings if finding.about == "objective" and not finding.informational)
    return {one.id: one.measured for one in judged if one.measured is not None}


def _tightest_objective(runs: Sequence[Verdict]) -> tuple[str, int]:
    """Return the id and limit of the objective that came closest to, or furthest over, its limit in any run.

    The id is empty if no time was measured.
    """
    times = [(name, measured) for run in runs for name, measured in _measurements(run).items()]
    if not times:
        return "", 0
    name, measured = max(times, key=lambda one: (_highest_bound(one[1]) / max(one[1].limit, 1), one[0]))
    return name, measured.limit


def _highest_bound(measured: Measurement) -> int:
    """Return a measurement's upper bound, or its lower bound if it has none."""
    return measured.lo if measured.hi is None else measured.hi


def _injection_result(run: Verdict, objective: str) -> Strike:
    assert run.moment is not None
    measured = _measurements(run).get(objective)
    lo, hi = (measured.lo, measured.hi) if measured is not None else (None, None)
    return Strike(run=run.run, moment=run.moment, verdict=run.verdict, lo=lo, hi=hi)


def _longest_recovery_time(injection: Strike) -> int:
    """Return the upper bound of an injection's recovery time, or else its lower bound, or else 0."""
    return injection.hi or injection.lo or 0


def _describe_coverage(coverage: Strikes, *, prefix: str, undecided: Sequence[Strike] = ()) -> str:
    """Describe the recovery times at the tested injection offsets, and the largest range of offsets left untested.

    ``undecided`` are the injections of inconclusive runs. The time at a single offset is left out, because it is already
    shown next to the verdict.
    """
    offsets = {strike.moment for strike in coverage.strikes}
    if len(offsets) == 1 and not undecided:
        return (
            f"injected only at one offset, {format_duration(coverage.strikes[0].moment)} into an injection window of "
            f"{format_duration(coverage.window)}"
        )
    summary = f"injected at {format_count(len(offsets), 'offset')} over {format_duration(coverage.window)}"
    if times := format_recovery_times(coverage.strikes):
        summary += f": {prefix}recovery took {times}"
    summary += "; the recovery time depends on the offset" if coverage.depends else ""
    if undecided:  # these were repeated at other offsets, and may be the worst
        summary += (
            f"; no verdict at offset {format_list([format_duration(one.moment) for one in undecided])} (measured "
            f"{format_recovery_times(undecided)})"
        )
    return (
        f"{summary}; the largest untested range of offsets is {format_duration(coverage.missed[0])} to "
        f"{format_duration(coverage.missed[1])}"
    )


def format_recovery_times(injections: Sequence[Strike]) -> str:
    """Format recovery times as ``3 s to 7.9 s, worst 7.7–7.9 s at offset 4.6 s``. Empty if no time was measured."""
    known = [injection for injection in injections if injection.lo is not None]
    if not known:
        return ""
    worst = max(known, key=_longest_recovery_time)
    longest = format_measured_time(worst.lo or 0, worst.hi)
    if len(known) == 1:
        return longest
    shortest = min(injection.lo or 0 for injection in known)
    return (
        f"{format_lower_bound(shortest)} to {format_upper_bound(_longest_recovery_time(worst))}, worst {longest} at offset "
        f"{format_duration(worst.moment)}"
    )
