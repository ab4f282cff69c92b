"""Rules for confirming the fix of a defect that appears only at some injection offsets.

With random offsets, a passing night is evidence only about the offsets that it used. After a failure, a streak of passing
injections must confirm the fix. The streak is long enough that a defect at one offset in four would almost never survive it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from itertools import takewhile
from typing import Final

from msgspec import structs

from meshkit_chaos.gate.policy_data_model import FailureLimit
from meshkit_chaos.history.data_model import PastObjective, PastRun, PastScenario
from meshkit_chaos.history.injection_window_grouping import injection_window

DEFAULT_FAILURE_LIMIT: Final = FailureLimit(at_most=0, nights=10)
"""The limit on failed nights if the policy sets none. Older failures are ignored."""
REQUIRED_PASSES: Final = 11
"""The number of consecutive injections that must pass: three quarters to this power is 4%.

The number does not depend on any result, so that a lost or worse result cannot lower it.
"""


def last_failure_window(nights: Iterable[PastScenario]) -> int:
    """Return the period over which fault injection times were randomised in a scenario's newest such failure, in ns.

    ``nights`` are nightly results, newest first. Returns 0 if no failure had an injection offset, or if its offset was fixed.
    """
    return next((max(0, *windows) for one in nights if one.verdict == "fail" and (windows := _nonzero_windows(one))), 0)


def results_with_offsets(nights: Iterable[PastScenario]) -> tuple[PastScenario, ...]:
    """Return the results that injected faults after a random delay (offset), or that failed with a fixed one."""
    return tuple(one for one in nights if (windows := _nonzero_windows(one)) and (max(windows) > 0 or one.verdict == "fail"))


def apply_current_limits(nights: Iterable[PastScenario], build_results: Sequence[PastScenario]) -> tuple[PastScenario, ...]:
    """Re-evaluate past nightly results with the build's time limits, turning failures that meet them into passes."""
    limits = {one.name: one.limit or 0 for result in build_results[:1] for run in result.runs for one in run.objectives}
    return tuple(structs.replace(one, verdict="pass") if would_pass(one, limits) else one for one in nights)


def apply_accepted_failures(results: Iterable[PastScenario], accepted: Mapping[str, int | None]) -> tuple[PastScenario, ...]:
    """Turn into passes the failed runs that are no worse than overrides accept, and the results that have no other failure.

    ``accepted``: by objective, the longest accepted time in ns, or None for any failure.
    """

    def is_accepted(one: PastObjective) -> bool:
        longest = accepted.get(one.name, 0)
        return longest is None or (one.hi is not None and one.hi <= longest and one.name in accepted)

    def accept(run: PastRun) -> PastRun:
        missed = [one for one in run.objectives if one.verdict == "fail" and not one.informational]
        return (
            structs.replace(run, verdict="pass") if run.verdict == "fail" and missed and all(map(is_accepted, missed)) else run
        )

    def evaluate(result: PastScenario) -> PastScenario:
        runs = tuple(map(accept, result.runs))
        cleared = result.verdict == "fail" and runs != result.runs and all(run.verdict != "fail" for run in runs)
        return structs.replace(result, runs=runs, verdict="pass" if cleared else result.verdict)

    return tuple(map(evaluate, results) if accepted else results)


def would_pass(result: PastScenario, limits: Mapping[str, int]) -> bool:
    """Return whether a failed result would have passed with other recovery time ``limits`` (ns by objective).

    A run that met its own limit failed for another reason, such as a check after the rollback, which no limit changes.
    """
    missed = [one for run in result.runs if run.verdict == "fail" for one in run.objectives if one.verdict == "fail"]
    met = [one.limit is not None and one.hi is not None and one.limit < one.hi <= limits.get(one.name, 0) for one in missed]
    return result.verdict == "fail" and bool(met) and all(met)


def count_passes_since_failure(build_results: Sequence[PastScenario], nights: Sequence[PastScenario], min_window: int) -> int:
    """Count the distinct fault injection offsets at which a scenario passed, to confirm that a defect is fixed.

    The count is for the build itself, or for all nightly builds since the last failure, whichever is more. Both sequences are
    newest first. An injection does not count if it came right after the baseline, at a fixed offset, or at an offset chosen
    from a period shorter than ``min_window`` (ns).
    """
    since = takewhile(lambda one: one.verdict != "fail", results_with_offsets(nights))
    return max(_count_passed_offsets(build_results, min_window), _count_passed_offsets(since, min_window))


def _nonzero_windows(result: PastScenario) -> tuple[int, ...]:
    """Return, for each run of a result, the period in ns within which it randomised its fault's injection time.

    Runs that injected without a delay are left out. A run with a user-chosen offset gives ``FIXED_OFFSET``.
    """
    return tuple(window for run in result.runs if (window := injection_window(run)) != 0)


def _count_passed_offsets(results: Iterable[PastScenario], min_window: int) -> int:
    """Count the distinct fault injection offsets of passing runs that chose theirs from at least ``min_window`` ns.

    A job with a fixed seed repeats its offsets, so each offset counts once. ``results`` are newest first, and the count ends
    at a failed run that ``repeats`` tolerated.
    """
    runs = ((result, run) for result in results for run in reversed(result.runs))
    streak = takewhile(lambda pair: not (pair[0].flaky and pair[1].verdict == "fail"), runs)
    return len({run.moment for _, run in streak if run.verdict == "pass" and injection_window(run) >= max(min_window, 1)})
