"""Whether a defect that shows at some moments only may still be there, though the newest night missed them all. Pure.

Where strikes are spread, a night that passed says something of the moments that it struck at. After a failure, a row of passing
strikes must show that it was mended: as many as a defect at one moment in four would hardly ever let pass.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from itertools import takewhile
from typing import Final

from msgspec import structs

from meshkit_chaos.gate.policy import Failures
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.history.striking import window_of

LATELY: Final = Failures(at_most=0, nights=10)
"""Nights in which a failure counts where the policy does not say how often a scenario may fail. An older one is forgotten."""
STRIKES: Final = 11
"""So many in a row must pass: three quarters to this power is 4 %. The number depends on nothing that was seen, so that no
result that is lost, or worse than it was, can make it smaller."""


def failed_window(nights: Iterable[PastScenario]) -> int:
    """The window, in ns, of the newest failure at a moment; 0 where there is none, or its moment was chosen. Newest first."""
    return next((max(0, *at) for one in nights if one.verdict == "fail" and (at := _at_moments(one))), 0)


def spread(nights: Iterable[PastScenario]) -> tuple[PastScenario, ...]:
    """Those that struck at other moments than right after the baseline: at drawn ones, or failed at a chosen one."""
    return tuple(one for one in nights if (at := _at_moments(one)) and (max(at) > 0 or one.verdict == "fail"))


def by_todays_limits(nights: Iterable[PastScenario], own: Sequence[PastScenario]) -> tuple[PastScenario, ...]:
    """Nights that failed only by limits that were stricter than those of the build are no failures of it."""
    today = {one.name: one.limit or 0 for result in own[:1] for run in result.runs for one in run.objectives}
    return tuple(structs.replace(one, verdict="pass") if would_pass(one, today) else one for one in nights)


def would_pass(night: PastScenario, today: Mapping[str, int]) -> bool:
    """Whether a result failed only by times that are within ``today``'s limits, in ns by objective."""
    missed = [one for run in night.runs if run.verdict == "fail" for one in run.objectives if one.verdict == "fail"]
    met = [one.limit is not None and one.hi is not None and one.hi <= today.get(one.name, 0) for one in missed]
    return night.verdict == "fail" and bool(met) and all(met)


def passed_since(own: Sequence[PastScenario], nights: Sequence[PastScenario], least: int) -> int:
    """How many strikes passed in a row: of the build itself, or of all builds since the last failure. All newest first.

    A strike right after the baseline, at a moment that somebody chose, or in a window shorter than ``least`` (ns) says
    nothing of it.
    """
    since = takewhile(lambda one: one.verdict != "fail", spread(nights))
    return max(_passed(own, least), _passed(since, least))


def _at_moments(one: PastScenario) -> tuple[int, ...]:
    """The windows of its runs; ``CHOSEN`` where somebody chose the moment."""
    return tuple(window for run in one.runs if (window := window_of(run)) != 0)


def _passed(results: Iterable[PastScenario], least: int) -> int:
    """A job with a fixed seed repeats its moments, and each counts once."""
    return len({run.moment for one in results for run in one.runs if run.verdict == "pass" and window_of(run) >= max(least, 1)})
