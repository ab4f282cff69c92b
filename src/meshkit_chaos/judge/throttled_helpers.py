"""Accounts for a fault that outlasted its hold because a CPU limit also slowed the helper that injected and reverted it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Final

from msgspec import structs

from meshkit_chaos.faults import lever_name
from meshkit_chaos.judge.verdict_and_finding_types import Finding
from meshkit_chaos.run_journal import events as ev
from meshkit_chaos.run_journal.completed_run_data import ExcusedPeriod, Record, fault_windows, phase_spans
from meshkit_chaos.scenario.environment_kinds.registry import KINDS, kind_of
from meshkit_chaos.text_formatting import format_duration

_HINT: Final = "raise the `share` of cpu-pressure, or test the two faults separately"
_SIGNIFICANT_DELAY_NS: Final = 10**9


def excuse_throttled_helper(record: Record, result: Finding, evaluate: Callable[[Record], Finding]) -> Finding:
    """Make a failure inconclusive if it needs samples from after the planned end of such a fault."""
    overrun = _find_overrun(record) if result.verdict == "fail" else None
    if overrun is None or evaluate(replace(record, excused=(*record.excused, overrun))).verdict == "fail":
        return result
    return structs.replace(result, verdict="inconclusive", sentence=f"{result.sentence}; but {overrun.reason}", hint=_HINT)


def _find_overrun(record: Record) -> ExcusedPeriod | None:
    """Return the period from the time at which such a fault should have ended to the end of the run, or None."""
    environment = record.started and record.started.plan.environment
    if not environment or environment.kind not in KINDS or not kind_of(environment).helpers_share_limits:
        return None
    end, windows, phases = record.entries[-1].t, fault_windows(record), phase_spans(record)
    actions = {intent.node: set(map(lever_name, intent.calls)) for _, intent in record.of(ev.FaultIntended)}
    limits = [one for one in windows if "limit-cpu" in actions[one.node]]
    for window in windows:
        if window.revert_intended is None or not actions[window.node] & {"shape", "pause"}:
            continue
        undone, pods = window.undone or end, {call.member for call in window.undo}
        if not any(pods & {*one.members} and one.intended < undone and window.intended < (one.undone or end) for one in limits):
            continue
        confirmed = next((entry.t for entry, seen in record.of(ev.EffectObserved) if seen.node == window.node), window.intended)
        reverts = (one.start for one in phases if one.phase == "revert" and one.start <= window.revert_intended <= one.end)
        due = next(reverts, window.revert_intended) - (confirmed - window.intended)
        if undone - due >= _SIGNIFICANT_DELAY_NS:
            reason = (
                f"the CPU limit also slowed the helper, and {window.node} lasted up to {format_duration(undone - due)} longer"
            )
            return ExcusedPeriod(start=due, end=end, reason=reason)
    return None
