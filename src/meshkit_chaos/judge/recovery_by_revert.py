"""Keeps a ``converge`` objective from passing if the revert of its fault may have ended the outage."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby

from msgspec import structs

from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.judge.injection_windows import find_injections
from meshkit_chaos.judge.recovery_time_estimator import Reading, RecoveryQuery
from meshkit_chaos.judge.verdict_and_finding_types import Finding
from meshkit_chaos.run_journal.completed_run_data import Record
from meshkit_chaos.slo import Duration
from meshkit_chaos.text_formatting import format_duration


def require_recovery_before_revert(
    passed: Finding, record: Record, node: str, query: RecoveryQuery, readings: Sequence[Reading]
) -> Finding:
    """Make a pass inconclusive unless the indicator had recovered when the revert of the injection ``node`` began."""
    window = next((window for window in find_injections(record) if window.node == node), None)
    if window is None or window.revert_intended is None or (window.fault in CATALOGUE and not CATALOGUE[window.fault].lasts):
        return passed
    revert, recovered = window.revert_intended, passed.measured and passed.measured.recovered
    if (recovered and recovered[1] + query.settle <= revert) or _had_recovered(readings, query, revert):
        return passed
    sentence = (
        f"{passed.sentence}, but not before the fault was reverted after {format_duration(revert - query.origin[0])}, so it is "
        "not known whether the system recovers by itself"
    )
    hint = (
        f"hold the fault for {Duration(query.limit + query.settle)} or longer, or use `recover` if the outage is expected to "
        "last until the revert"
    )
    return structs.replace(passed, verdict="inconclusive", sentence=sentence, hint=hint)


def _had_recovered(readings: Sequence[Reading], query: RecoveryQuery, at: int) -> bool:
    """Return whether the last known reading between the injection and the time ``at`` is good.

    After more than one outage, a good reading may be luck, so the good period must have lasted for the stabilisation time.
    """
    known = (reading for reading in readings if reading.end <= at and reading.state != "unknown")
    since_fault = (reading for reading in known if reading.start >= query.origin[1])
    periods = [next(period) for _, period in groupby(since_fault, key=lambda reading: reading.state)]
    if not periods or periods[-1].state != "good":
        return False
    return sum(period.state == "bad" for period in periods) <= 1 or periods[-1].end + query.settle <= at
