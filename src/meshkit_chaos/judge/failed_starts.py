"""Findings for members that a fault or its revert could not start again, or that did not stay ready after an upgrade."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from meshkit_chaos.judge.host_overload_exemption import EXCUSED
from meshkit_chaos.judge.host_resource_shortages import find_shortages
from meshkit_chaos.judge.outside_changes import find_outside_changes
from meshkit_chaos.judge.run_validity_checks import describe_file_damage
from meshkit_chaos.judge.verdict_and_finding_types import Finding
from meshkit_chaos.run_journal import events as ev
from meshkit_chaos.run_journal.completed_run_data import Record, fault_windows
from meshkit_chaos.run_journal.gateway_outage_finder import find_gateway_outages
from meshkit_chaos.text_formatting import format_list

FAILED_START_PREFIX: Final = "start-failed-"
_HARMLESS_STALL_SHARE: Final = 0.1
"""Shorter stalls cannot explain why a member that had been ready failed every check of a whole wait."""


def judge_failed_starts(record: Record) -> Iterator[Finding]:
    """Yield a failure for each member that could not start again, or an inconclusive finding if the test may be the cause."""
    windows, reported = {window.node: window for window in fault_windows(record)}, set[str]()
    for entry, event in record.of(ev.StartFailed):
        if event.member in reported:
            continue
        reported.add(event.member)
        window = windows[event.node]
        in_revert = window.revert_intended is not None and window.revert_intended < entry.t
        later = "after" if window.fault == "upgrade" else "at the revert of"  # the revert of an upgrade is no rollback
        step = f"{later if in_revert else 'during'} {window.fault}"
        step += describe_file_damage(record, window, event.member) or f" ({event.node})"
        excuse = _find_other_cause(record, event, since=event.unready_since or window.intended, until=entry.t)
        how = f"with the {window.version} version" if window.version else "again"
        what = f"could not start {how}"
        if event.reason.startswith(ev.EXITED_AFTER_START):
            what = f"did not stay up {how if window.version else 'when it was started'}"
        sentence = f"{event.member} {what} {step}: {event.reason}"
        if event.unready_since:
            sentence = f"{event.member} was no longer ready after the upgrade ({event.node}): {event.reason}"
        slow = "" if event.exited else "; if it only needs more time, raise `ready.within` and `rollback.within`"
        yield Finding(
            about="outcome",
            id=f"{FAILED_START_PREFIX}{event.member}",
            verdict="inconclusive" if excuse else "fail",
            sentence=f"{sentence}; {EXCUSED}: {excuse}" if excuse else sentence,
            hint=f"see the log of {event.member}{slow}",
            evidence=(entry.seq,),
        )


def _find_other_cause(record: Record, event: ev.StartFailed, *, since: int, until: int) -> str:
    """Describe what else can explain a failed start between two monotonic times, or return an empty string."""
    if event.during:
        return f"{'the cause may be' if event.unready_since else 'it was started during'} {format_list(event.during)}"
    if changes := [one for one in find_outside_changes(record) if one.start <= until]:
        return changes[0].reason
    shortages = {one.resource for one in find_shortages(record) if one.start <= until and one.end >= since}
    if "memory" in shortages or (shortages and not event.exited):
        return "the machine was overloaded"
    if event.exited:
        return ""
    retried = any(one.node == event.node and one.calls for _, one in record.of(ev.RevertIntended))
    if retried and not event.unready_since and any(done.node == event.node for _, done in record.of(ev.RevertDone)):
        return "it became ready later, during the rollback"
    stalls = [entry.t - one.since for entry, one in record.of(ev.RunnerStalled) if one.since <= until and entry.t >= since]
    if stalls and (not event.unready_since or sum(stalls) > (until - since) * _HARMLESS_STALL_SHARE):
        return "the runner was stalled"
    return next((one.reason for one in find_gateway_outages(record) if one.start <= until and one.end >= since), "")
