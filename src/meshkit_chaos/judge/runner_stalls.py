"""Determines from a record when the runner was stalled or waited for a slow gateway, and how that changed the run's timing."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import pairwise
from typing import Final

from meshkit_chaos.indicators import probes_by_name
from meshkit_chaos.run_journal import events as ev
from meshkit_chaos.run_journal.completed_run_data import ExcusedPeriod, Record, fault_windows
from meshkit_chaos.run_journal.gateway_outage_finder import find_slow_gateway_periods
from meshkit_chaos.scenario.model import ParallelStep, RepeatStep, Step
from meshkit_chaos.text_formatting import format_count, format_duration, format_list

_STALL_PROXIMITY_NS: Final = 500 * 10**6
"""A revert that begins this soon after a stall was delayed by it. A stall is also noticed a little late."""
_SIGNIFICANT_STALL_NS: Final = 10**9
"""The shortest stall that changes the plan. Shorter ones are common in CI, and within a step's normal variation."""
_MISSED_ROUND_FACTOR: Final = 1.5


def describe_lateness(record: Record) -> str:
    """Describe how long the runner was stalled and how often probes were late, or return an empty string."""
    stalls = [entry.t - event.since for entry, event in record.of(ev.RunnerStalled)]
    late = 0
    for name, probe in probes_by_name(record.started.plan.scenario.indicators if record.started else ()).items():
        rounds = record.samples.rounds_of(name)
        late += sum(bool(one.failed) and one.stalled > min(probe.timeout.ns, probe.every.ns) // 10 for one in rounds)
        late += sum(later.tick - one.tick > _MISSED_ROUND_FACTOR * probe.every.ns for one, later in pairwise(rounds))
    parts = [f"the runner was stalled for {format_duration(sum(stalls))}"] if stalls else []
    return format_list([*parts, *([f"probes were late {format_count(late, 'time')}"] if late else [])])


def revert_delay(record: Record, since: int, until: int) -> int:
    """Return how much longer than planned the runner or a slow gateway kept faults active between two times, in ns."""
    undos = [
        (window.intended, window.acted) if window.restarts else (window.revert_intended, window.undone)
        for window in fault_windows(record)
    ]
    stalled = sum(
        max(0, min(entry.t, until) - max(event.since - _STALL_PROXIMITY_NS // 5, since))
        for entry, event in record.of(ev.RunnerStalled)
        if any(
            begun and done and begun - _STALL_PROXIMITY_NS <= entry.t and event.since <= done + _STALL_PROXIMITY_NS // 5
            for begun, done in undos
        )
    )
    injections = [(window.intended, window.acted) for window in fault_windows(record)]  # a hold is timed from their end
    waiting = (
        (max(start, begun), min(end, done))
        for start, end in find_slow_gateway_periods(record)
        for begun, done in (*injections, *undos)
        if begun and done
    )
    return min(until - since, stalled + covered_time((*waiting, *_find_blocked_periods(record)), since, until))


def _find_blocked_periods(record: Record) -> Iterable[tuple[int, int]]:
    """Yield the periods in which a fault stayed active because a step waited in vain for a member to become ready."""
    for waiting in (one for one in fault_windows(record) if one.failed or one.revert_failed):
        since = waiting.started_unready or waiting.revert_intended or waiting.intended
        for other in fault_windows(record):
            if other is not waiting and other.intended < since and not other.restarts:
                yield since, other.revert_intended or record.entries[-1].t


def covered_time(periods: Iterable[tuple[int, int]], since: int, until: int) -> int:
    """Return how many ns between two times lie in at least one of the periods."""
    covered = 0
    for start, end in sorted(periods):
        if (length := min(end, until) - max(start, since)) > 0:
            covered, since = covered + length, end
    return covered


def find_delayed_period(record: Record) -> ExcusedPeriod | None:
    """Return the part of a run whose timing a long stall of the runner process changed, or None.

    It lasts from the first such stall that delayed a revert or a later injection to the end of the run.
    """
    windows = sorted(fault_windows(record), key=lambda window: window.intended)
    steps = [
        (f"the injection of {injection.node}", injection.intended - _STALL_PROXIMITY_NS, injection.intended)
        for injection in windows[1:]
    ]
    for injection in windows:
        if not injection.restarts and injection.revert_intended is not None:
            steps.append(
                (f"the revert of {injection.node}", injection.intended, injection.injected or injection.intended)
            )  # its hold began late
            steps.append(
                (
                    f"the revert of {injection.node}",
                    injection.revert_intended - _STALL_PROXIMITY_NS,
                    injection.undone or injection.revert_intended,
                )
            )
    for entry, stall in record.of(ev.RunnerStalled):
        length, start = entry.t - stall.since, stall.since - ev.STALL_CHECK_NS
        step = next((name for name, since, until in steps if start < until and since < entry.t), "")
        if step and length >= _SIGNIFICANT_STALL_NS:
            reason = f"the runner was stalled for {format_duration(length)}, which delayed {step}"
            return ExcusedPeriod(start=start, end=record.entries[-1].t, reason=reason)
    return None


def find_late_revert(record: Record) -> str:
    """Return the plan node of a fault that was reverted late because the runner process stalled, or an empty string.

    This counts only if the next injection stayed on its fixed schedule, so that the system had less time to recover.
    """
    if record.started is None or not _has_fixed_schedule(record.started.plan.scenario.steps):
        return ""
    windows = fault_windows(record)
    stalls = [(event.since - ev.STALL_CHECK_NS, entry.t) for entry, event in record.of(ev.RunnerStalled)]
    for window in windows:
        undo = window.revert_intended
        if undo is not None and any(later.intended > undo for later in windows):
            delaying = ((window.intended, window.injected or window.intended), (undo - _STALL_PROXIMITY_NS, undo))
            if any(start < until and since < end for start, end in stalls for since, until in delaying):
                return window.node
    return ""


def injection_overrun(record: Record, node: str) -> int:
    """Return how many ns the injection ``node`` took, which shortens the time until the next scheduled injection.

    It is 0 if no step of the scenario starts at a fixed time.
    """
    if record.started is None or not _has_fixed_schedule(record.started.plan.scenario.steps):
        return 0
    return next(((one.injected or one.intended) - one.intended for one in fault_windows(record) if one.node == node), 0)


def _has_fixed_schedule(steps: Iterable[Step]) -> bool:
    """Return whether any step can begin at a fixed time, instead of after the previous step."""
    return any(
        isinstance(step, ParallelStep) or (isinstance(step, RepeatStep) and (step.every.ns or _has_fixed_schedule(step.steps)))
        for step in steps
    )
