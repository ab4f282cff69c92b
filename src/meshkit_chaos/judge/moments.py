"""Summarises how the runs of a scenario covered its injection window: offsets, recovery times and the largest gap.

Only runs that passed or failed count as covering their offset.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import pairwise

from msgspec import structs

from meshkit_chaos.judge.dependence import depends
from meshkit_chaos.judge.phrases import at_least, at_most, counted, listed, say, say_time
from meshkit_chaos.judge.verdict import Measurement, Strike, Strikes, Verdict


def struck(runs: Sequence[Verdict]) -> Strikes | None:
    """Summarise the injection offsets and recovery times of a scenario's runs.

    Return None if no run that passed or failed had an injection window.
    """
    window = next((run.spread for run in runs if run.spread), None)
    counting = [run for run in runs if run.spread == window and run.moment is not None and run.verdict in ("pass", "fail")]
    if window is None or not counting:
        return None
    objective, limit = _tightest(counting)
    several = len({name for run in counting for name in _times(run)}) > 1
    drawn = [_strike(run, objective) for run in counting if not run.aimed]  # offsets chosen from other results are biased
    found = covered(
        [_strike(run, objective) for run in counting],
        window=window,
        objective=objective,
        limit=limit,
        depending=depends([(one.moment, _reach(one)) for one in drawn if one.lo is not None], window=window),
    )
    open_ones = [run for run in runs if run.spread == window and run.moment is not None and run.verdict == "inconclusive"]
    undecided = [one for run in open_ones if (one := _strike(run, objective)).lo is not None]
    return structs.replace(found, sentence=_sentence(found, of=f"{objective} " if several else "", undecided=undecided))


def covered(strikes: Iterable[Strike], *, window: int, objective: str, limit: int, depending: bool = False) -> Strikes:
    """Summarise how one or more injections covered the injection window.

    ``dependent`` is whether the recovery time is known to depend on the offset.
    """
    at = tuple(sorted(strikes, key=lambda strike: strike.moment))
    found = Strikes(
        window=window,
        strikes=at,
        objective=objective,
        limit=limit,
        missed=longest_gap([strike.moment for strike in at], window=window),
        depends=depending,
        sentence="",
    )
    return structs.replace(found, sentence=_sentence(found, of=""))


def longest_gap(moments: Sequence[int], *, window: int) -> tuple[int, int]:
    """Return the start and end of the longest part of the window that contains none of the sorted offsets."""
    return max(pairwise((0, *moments, window)), key=lambda pair: pair[1] - pair[0])


def _times(run: Verdict) -> dict[str, Measurement]:
    """Return a run's measured recovery times by objective id, without informational objectives."""
    judged = (one for one in run.findings if one.about == "objective" and not one.informational)
    return {one.id: one.measured for one in judged if one.measured is not None}


def _tightest(runs: Sequence[Verdict]) -> tuple[str, int]:
    """Return the id and limit of the objective that came closest to, or furthest over, its limit in any run.

    The id is empty if no time was measured.
    """
    times = [(name, measured) for run in runs for name, measured in _times(run).items()]
    if not times:
        return "", 0
    name, measured = max(times, key=lambda one: (_end(one[1]) / max(one[1].limit, 1), one[0]))
    return name, measured.limit


def _end(measured: Measurement) -> int:
    """Return a measurement's upper bound, or its lower bound if it has none."""
    return measured.lo if measured.hi is None else measured.hi


def _strike(run: Verdict, objective: str) -> Strike:
    """Kill or restart a simulated member, or make it step down as leader, according to ``effect``."""
    assert run.moment is not None
    measured = _times(run).get(objective)
    lo, hi = (measured.lo, measured.hi) if measured is not None else (None, None)
    return Strike(run=run.run, moment=run.moment, verdict=run.verdict, lo=lo, hi=hi)


def _reach(strike: Strike) -> int:
    """Return the upper bound of an injection's recovery time, or else its lower bound, or else 0."""
    return strike.hi or strike.lo or 0


def _sentence(struck: Strikes, *, of: str, undecided: Sequence[Strike] = ()) -> str:
    """Summarise the recovery times by injection offset, and name the largest gap between the offsets.

    The time of a single injection is left out, because it is already shown next to the verdict.
    """
    if len(struck.strikes) == 1 and not undecided:
        return f"injected only at one offset, {say(struck.strikes[0].moment)} into a window of {say(struck.window)}"
    summary = f"injected at {counted(len(struck.strikes), 'offset')} over {say(struck.window)}"
    if told := times_told(struck.strikes):
        summary += f": {of}recovery took {told}"
    summary += "; the recovery time depends on the offset" if struck.depends else ""
    if undecided:  # these were repeated at other offsets, and may be the worst
        summary += f"; no verdict at offset {listed([say(one.moment) for one in undecided])} (measured {times_told(undecided)})"
    return f"{summary}; the largest untested range of offsets is {say(struck.missed[0])} to {say(struck.missed[1])}"


def times_told(strikes: Sequence[Strike]) -> str:
    """Format recovery times as ``3 s to 7.9 s, worst 7.7–7.9 s at offset 4.6 s``. Empty if no time was measured."""
    known = [strike for strike in strikes if strike.lo is not None]
    if not known:
        return ""
    worst = max(known, key=_reach)
    longest = say_time(worst.lo or 0, worst.hi)
    if len(known) == 1:
        return longest
    shortest = min(strike.lo or 0 for strike in known)
    return f"{at_least(shortest)} to {at_most(_reach(worst))}, worst {longest} at offset {say(worst.moment)}"
