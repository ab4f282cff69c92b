"""Determines from a record which injections and reverts came later than planned, and why."""

from collections.abc import Iterable, Iterator
from typing import Final

from meshkit_chaos.base.formatting import format_duration
from meshkit_chaos.faults import Lift, Unshape, lever_name
from meshkit_chaos.scenario.environment_kinds.registry import KINDS, kind_of
from meshkit_chaos.scenario.model import ParallelStep, RepeatStep, Step
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Cause, Record, fault_windows, find_slow_gateway_periods, phase_spans

_STALL_PROXIMITY_NS: Final = 500 * 10**6
"""A step that begins this soon after a stall was delayed by it. A stall is also noticed a little late."""
_SIGNIFICANT_DELAY_NS: Final = 10**9
"""The shortest delay that changes the plan. Shorter ones are common in CI, and within a step's normal variation."""
_THROTTLED_HINT: Final = "raise the `share` of cpu-pressure, or test the two faults separately"


def find_overruns(record: Record) -> Iterator[Cause]:
    """Yield the periods by which a fault may have outlasted its plan, although the runner was not stalled."""
    windows, slow = fault_windows(record), find_slow_gateway_periods(record)
    for window in windows:
        for begun, done in ((window.intended, window.acted), (window.revert_intended, window.undone)):
            for start, end in slow if begun and done else ():
                if (since := max(start, begun or 0)) < (until := min(end, done or 0)):
                    yield Cause.lasting(since, until, "a slow Docker Engine or API server delayed a step")
    for waiting in (one for one in windows if one.failed or one.revert_failed):
        since = waiting.started_unready or waiting.revert_intended or waiting.intended
        for other in (one for one in windows if one is not waiting and one.intended < since and not one.restarts):
            reason = f"{other.node} stayed active while {waiting.node} waited for a member"
            if (until := other.revert_intended or record.entries[-1].t) > since:
                yield Cause.lasting(since, until, reason)
    yield from _find_throttled_reverts(record)


def _find_throttled_reverts(record: Record) -> Iterator[Cause]:
    """Yield the periods by which a fault outlasted its hold, because a CPU limit also slowed the helper that applies it."""
    environment = record.started and record.started.plan.environment
    if not environment or environment.kind not in KINDS or not kind_of(environment).helpers_share_limits:
        return
    end, windows, phases = record.entries[-1].t, fault_windows(record), phase_spans(record)
    actions = {intent.node: set(map(lever_name, intent.calls)) for _, intent in record.of(ev.FaultIntended)}
    limits = [one for one in windows if "limit-cpu" in actions[one.node]]
    for window in windows:
        if window.revert_intended is None or not actions[window.node] & {"shape", "pause"}:
            continue
        undone, pods = window.undone or end, {call.member for call in window.undo}
        if not any(
            pods & {*limit.members} and limit.intended < undone and window.intended < (limit.undone or end) for limit in limits
        ):
            continue
        confirmed = next((entry.t for entry, seen in record.of(ev.EffectObserved) if seen.node == window.node), window.intended)
        reverts = (
            phase.start for phase in phases if phase.phase == "revert" and phase.start <= window.revert_intended <= phase.end
        )
        due = next(reverts, window.revert_intended) - (confirmed - window.intended)
        if undone - due >= _SIGNIFICANT_DELAY_NS:
            yield Cause.lasting(
                due, undone, f"the CPU limit slowed the helper that applies {window.node}", hint=_THROTTLED_HINT
            )


def find_unlifted_faults(record: Record) -> Iterator[Cause]:
    """Yield the time after each failed revert that left a limit, network rule or custom action in force.

    A revert can also fail because a member or process does not start again, which is the system's own failure.
    """
    final = next((event.members for _, event in record.of(ev.FingerprintTaken) if event.when == "after"), None)
    active = {name for state in (final or {}).values() for name in (*state.layers, *state.conditions)}
    failed = {event.node for _, event in record.of(ev.RevertFailed)}  # the watchdog may have succeeded later
    for window in (one for one in fault_windows(record) if one.node in failed):
        lifts = any(
            isinstance(call, Unshape) or (isinstance(call, Lift) and call.condition != "hit-process") for call in window.undo
        )
        remains = final is None or any(name.split()[0].rstrip(":") == window.node for name in active)
        if lifts and remains and window.revert_intended is not None:
            reason = f"{window.node} was still active after its revert had failed"
            yield Cause.lasting(window.revert_intended, record.entries[-1].t, reason, hint="fix the failed revert")


def covered_time(periods: Iterable[tuple[int, int]], since: int, until: int) -> int:
    """Return how many ns between two times lie in at least one of the periods."""
    covered = 0
    for start, end in sorted(periods):
        if (length := min(end, until) - max(start, since)) > 0:
            covered, since = covered + length, end
    return covered


def describe_changed_timing(record: Record) -> str:
    """Describe the first long stall of the runner that delayed a revert or a later injection, or return an empty string.

    The system then had more time than planned, so a pass proves too little.
    """
    windows = sorted(fault_windows(record), key=lambda window: window.intended)
    steps = [(f"the injection of {one.node}", one.intended - _STALL_PROXIMITY_NS, one.intended) for one in windows[1:]]
    for window in windows:
        if not window.restarts and (due := window.revert_intended) is not None:
            steps.append((f"the revert of {window.node}", window.intended, window.injected or window.intended))  # a late hold
            steps.append((f"the revert of {window.node}", due - _STALL_PROXIMITY_NS, window.undone or due))
    for entry, stall in record.of(ev.RunnerStalled):
        length, start = entry.t - stall.since, stall.since - ev.STALL_CHECK_NS
        step = next((name for name, since, until in steps if start < until and since < entry.t), "")
        if step and length >= _SIGNIFICANT_DELAY_NS:
            return f"the runner was stalled for {format_duration(length)}, which delayed {step}"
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
