"""Detects a version that refused every write of a workload. It lost no write, but the workload has not tested it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from meshkit_chaos.consistency.operations import NEVER, Operation
from meshkit_chaos.run_journal.completed_run_data import FaultWindow, Record, fault_windows

_MIN_REFUSED: Final = 10
_ADVICE: Final = "either that version is broken, or the scenario needs a longer `wait` step"
_PEER_ADVICE: Final = "either the versions cannot work together, or the scenario needs a longer `wait` step"


def describe_untested_version(record: Record, writes: Sequence[Operation], *, noun: str) -> str:
    """Return a doubt if the system or one member acknowledged no write from an upgrade until its rollback or the end."""
    windows = fault_windows(record)
    upgrades = [one for one in windows if one.fault == "upgrade"]
    others = [one for one in windows if one.fault != "upgrade"]
    began = min(one.intended for one in windows)
    writable = {write.member for write in writes if write.outcome == "ok" and (write.end_ns or 0) < began}
    for index, window in enumerate(upgrades):
        later, is_new = upgrades[index + 1 :], window.version != "old"
        is_final = not later or (is_new and later[0].version == "old")
        if is_final and _were_all_refused(writes, window, later, excused=others if later else ()):
            return f"no {noun} was acknowledged after the {'upgrade' if is_new else 'rollback'}; {_ADVICE}"
        (member,) = window.members
        if is_new and writable > {member}:  # a sole primary may have handed over its role
            own = [write for write in writes if write.member == member]
            if _were_all_refused(own, window, [one for one in later if member in one.members], excused=others):
                return f"{member} acknowledged no {noun} with the new version; {_ADVICE}"
        for name in sorted(filter(None, writable)) if is_final and len(writable) > 1 else ():
            if _were_all_refused([write for write in writes if write.member == name], window, later, excused=others):
                return (
                    f"{name} acknowledged no {noun} after the {'upgrade' if is_new else 'rollback'} of {member}; {_PEER_ADVICE}"
                )
    return ""


def _were_all_refused(
    writes: Sequence[Operation], upgrade: FaultWindow, later: Sequence[FaultWindow], *, excused: Sequence[FaultWindow]
) -> bool:
    """Return whether no write succeeded until the first ``later`` step, although enough were sent outside other faults."""
    since, until = upgrade.reverted or NEVER, later[0].intended if later else NEVER
    sent = [write for write in writes if since < (write.start_ns or 0) < until]
    counted = sum(
        not any(fault.intended <= (one.start_ns or 0) <= (fault.reverted or NEVER) for fault in excused) for one in sent
    )
    return counted >= _MIN_REFUSED and all(one.outcome != "ok" for one in sent)
