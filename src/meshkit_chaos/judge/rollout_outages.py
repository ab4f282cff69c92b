"""Applies the limit of a ``recover`` objective to the outages inside a rollout.

Recovery counts from the start of the new members. A strategy such as ``Recreate`` takes the system down long before that.
"""

from __future__ import annotations

from itertools import groupby

from msgspec import structs

from meshkit_chaos.faults.member_action_types import RollOut
from meshkit_chaos.judge.recovery_start_points import observed_points
from meshkit_chaos.judge.verdict_and_finding_types import Finding
from meshkit_chaos.plan import step_of
from meshkit_chaos.run_journal import events as ev
from meshkit_chaos.run_journal.completed_run_data import Record, fault_windows
from meshkit_chaos.slo import Indicator, Objective
from meshkit_chaos.text_formatting import format_lower_bound


def is_rollout(record: Record, node: str) -> bool:
    """Return whether a workload's controller carried out an injection."""
    intents = (intent for _, intent in record.of(ev.FaultIntended) if intent.node == node)
    return any(isinstance(call, RollOut) for intent in intents for call in intent.calls)


def limit_rollout_outages(result: Finding, record: Record, objective: Objective, indicator: Indicator) -> Finding:
    """Fail a ``recover`` objective if its indicator was bad for longer than the limit during a rollout."""
    if objective.form != "recover" or objective.within is None or result.verdict == "fail":
        return result
    for window in fault_windows(record):
        if (
            window.injected is None
            or objective.after not in (None, step_of(window.node))
            or not is_rollout(record, window.node)
        ):
            continue
        during = (point for point in observed_points(record, indicator) if window.intended <= point.start <= window.injected)
        outages = (list(points) for state, points in groupby(during, key=lambda point: point.state) if state == "bad")
        longest = max((bad[-1].start - bad[0].end for bad in outages), default=0)
        if longest > objective.within.ns:
            sentence = (
                f"{indicator.name} was bad for at least {format_lower_bound(longest)} during {window.fault} ({window.node}), "
                f"over the limit of {objective.within}"
            )
            return structs.replace(result, verdict="fail", sentence=sentence, hint="check the strategy", measured=None)
    return result
