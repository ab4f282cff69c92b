"""Rules for confirming the fix of a defect that appears only at some injection offsets.

With random offsets, a passing night is evidence only about the offsets that it used. After a failure, a streak of passing
injections must confirm the fix. The streak is long enough that a defect at one offset in four would almost never survive it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from itertools import takewhile
from typing import Final

from msgspec import structs

from meshkit_chaos.gate.policy import FailureLimit
from meshkit_chaos.history.data_model import PastScenario
from meshkit_chaos.history.injection_windows import injection_window

DEFAULT_FAILURE_LIMIT: Final = FailureLimit(at_most=0, nights=10)
"""The limit on failed nights if the policy sets none. Older failures are ignored."""
REQUIRED_PASSES: Final = 11
"""The number of consecutive injections that must pass: three quarters to this power is 4%.

The number does not depend on any result, so that a lost or worse result cannot lower it.
"""


def last_failure_window(nights: Iterable[PastScenario]) -> int:
    """Return the injection window, in ns, of the newest failure that had an injection offset.

    ``nights`` are newest first. Returns 0 if there is no such failure, or if its offset was fixed.
    """
    return next((max(0, *at) for one in nights if one.verdict == "fail" and (at := _nonzero_windows(one))), 0)


def results_with_offsets(nights: Iterable[PastScenario]) -> tuple[PastScenario, ...]:
    """Return the results that used random injection offsets, or that failed at a fixed offset."""
    return tuple(one for one in nights if (at := _nonzero_windows(one)) and (max(at) > 0 or one.verdict == "fail"))


def apply_current_limits(nights: Iterable[PastScenario], own: Sequence[PastScenario]) -> tuple[PastScenario, ...]:
    """Turn into passes the nightly failures that would have met the build's current time limits."""
    limits = {one.name: one.limit or 0 for result in own[:1] for run in result.runs for one in run.objectives}
    return tuple(structs.replace(one, verdict="pass") if would_pass(one, limits) else one for one in nights)


def would_pass(result: PastScenario, limits: Mapping[str, int]) -> bool:
    """Return whether a result failed only because of times that are within ``limits`` (ns by objective)."""
    missed = [one for run in result.runs if run.verdict == "fail" for one in run.objectives if one.verdict == "fail"]
    met = [one.limit is not None and one.hi is not None and one.hi <= limits.get(one.name, 0) for one in missed]
    return result.verdict == "fail" and bool(met) and all(met)


def count_passes_since_failure(own: Sequence[PastScenario], nights: Sequence[PastScenario], min_window: int) -> int:
    """Count the offsets that passed, for the build itself or for all builds since the last failure, whichever is more.

    Both sequences are newest first. An injection does not count if it came right after the baseline, at a fixed offset, or in a
    window shorter than ``min_window`` (ns).
    """
    since = takewhile(lambda one: one.verdict != "fail", results_with_offsets(nights))
    return max(_count_passed_offsets(own, min_window), _count_passed_offsets(since, min_window))


def _nonzero_windows(result: PastScenario) -> tuple[int, ...]:
    """Return the non-zero injection windows of a result's runs, with ``FIXED_OFFSET`` for a user-chosen offset."""
    return tuple(window for run in result.runs if (window := injection_window(run)) != 0)


def _count_passed_offsets(results: Iterable[PastScenario], min_window: int) -> int:
    """Count the distinct injection offsets of the passing runs whose window is at least ``min_window`` ns.

    A job with a fixed seed repeats its offsets, so each offset counts once.
    """
    return len(
        {
            run.moment
            for one in results
            for run in one.runs
            if run.verdict == "pass" and injection_window(run) >= max(min_window, 1)
        }
    )
