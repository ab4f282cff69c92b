"""Findings for members that a fault or its revert could not start again, or that did not stay ready after an upgrade."""

from collections.abc import Iterator

from msgspec import structs

from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.verdict.excuses.causes import find_causes
from meshkit_chaos.verdict.excuses.findings import excuse_expired_wait
from meshkit_chaos.verdict.failure_causes import FAILED_START_PREFIX
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Record, fault_windows
from meshkit_chaos.verdict.model import Finding
from meshkit_chaos.verdict.objectives.rollouts import is_rollout
from meshkit_chaos.verdict.validity.checks import describe_file_damage
from meshkit_chaos.verdict.validity.machine_load import find_shortages
from meshkit_chaos.verdict.validity.outside_changes import find_outside_changes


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
        how = f"with the {window.version} version" if window.version else "again"
        what = f"could not start {how}"
        if event.reason.startswith(ev.EXITED_AFTER_START):
            what = f"did not stay up {how if window.version else 'when it was started'}"
        sentence = f"{event.member} {what} {step}: {event.reason}"
        slow = "" if event.exited else "; if it only needs more time, raise `ready.within` and `rollback.within`"
        hint = f"see the log of {event.member}{slow}"
        if is_rollout(record, event.node) and not in_revert:
            hint = "a real rollout would hang in the same way; if a new pod only needs more time, raise `ready.within`"
            sentence = f"{window.fault} ({event.node}) failed: {event.reason}"
        if event.unready_since:
            sentence = f"{event.member} was no longer ready after the upgrade ({event.node}): {event.reason}"
        finding = Finding(
            about="outcome",
            id=f"{FAILED_START_PREFIX}{event.member}",
            verdict="fail",
            sentence=sentence,
            hint=hint,
            evidence=(entry.seq,),
        )
        since = event.unready_since or (window.revert_intended if in_revert else None) or window.intended
        if doubt := _find_doubt(record, event, since=since, until=entry.t):
            yield structs.replace(finding, verdict="inconclusive", sentence=f"{sentence}; but {doubt}")
        else:  # lost time cannot explain an exit
            yield excuse_expired_wait(finding, () if event.exited else find_causes(record), since=since, until=entry.t)


def _find_doubt(record: Record, event: ev.StartFailed, *, since: int, until: int) -> str:
    """Describe what besides lost time can explain a failed start between two monotonic times, or return an empty string."""
    if event.during:
        return f"{'the cause may be' if event.unready_since else 'it was started during'} {format_list(event.during)}"
    if changes := [one for one in find_outside_changes(record) if one.start <= until]:
        return changes[0].reason
    if event.exited:
        was_short = any(one.resource == "memory" and one.start <= until and one.end >= since for one in find_shortages(record))
        return "the machine was short of memory" if was_short else ""
    if is_rollout(record, event.node):
        return ""  # the members that the rollback finds ready are the old ones
    retried = any(one.node == event.node and one.calls for _, one in record.of(ev.RevertIntended))
    if retried and not event.unready_since and any(done.node == event.node for _, done in record.of(ev.RevertDone)):
        return "it became ready later, during the rollback"
    return ""
