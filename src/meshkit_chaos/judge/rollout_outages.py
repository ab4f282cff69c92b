"""Finds the outages inside a rollout that an objective would otherwise miss.

A rollout is one long action, so a recovery time has no single start. A strategy such as ``Recreate`` takes the system down long
before the new members start, and a replaced pod may answer probes when its Service no longer sends it requests.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from itertools import groupby

from msgspec import structs

from meshkit_chaos.faults.member_action_types import RollOut
from meshkit_chaos.indicators import IndicatorPoint
from meshkit_chaos.judge.machine_load import BUSY_HINT
from meshkit_chaos.judge.recovery_by_old_pods import find_ticks_saved_by_old_pods
from meshkit_chaos.judge.recovery_start_points import observed_points
from meshkit_chaos.judge.verdict_and_finding_types import Finding
from meshkit_chaos.plan import step_of
from meshkit_chaos.run_journal import events as ev
from meshkit_chaos.run_journal.completed_run_data import Record, fault_windows
from meshkit_chaos.slo import Duration, Indicator, Objective
from meshkit_chaos.text_formatting import format_lower_bound


def is_rollout(record: Record, node: str) -> bool:
    """Return whether a workload's controller carried out an injection."""
    intents = (intent for _, intent in record.of(ev.FaultIntended) if intent.node == node)
    return any(isinstance(call, RollOut) for intent in intents for call in intent.calls)


def limit_rollout_outages(result: Finding, record: Record, objective: Objective, indicator: Indicator) -> Finding:
    """Fail a recovery objective if its indicator was bad for longer than the limit during a rollout.

    Any objective is inconclusive if only replaced pods kept its probe from being bad for that long.
    """
    windows = [
        one for one in fault_windows(record) if objective.after in (None, step_of(one.node)) and is_rollout(record, one.node)
    ]
    if result.verdict == "fail" or not windows:
        return result
    limit, saved = objective.within or objective.tolerate or Duration(0), find_ticks_saved_by_old_pods(record, indicator)
    for window in windows:
        during = [one for one in observed_points(record, indicator) if window.intended <= one.start <= (window.injected or 0)]
        where = f"during {window.fault} ({window.node})"
        if objective.within and (longest := _longest_outage(during, ())) > limit.ns:
            sentence = f"{indicator.name} was bad for at least {format_lower_bound(longest)} {where}, over the limit of {limit}"
            hint = "check the Deployment's strategy, its readiness probe, and how its pods shut down"
            return structs.replace(result, verdict="fail", sentence=sentence, hint=hint, measured=None)
        known = [point for point in during if point.state != "unknown"]
        if result.verdict == "pass" and objective.within and _longest_outage(known, ()) > limit.ns:
            sentence = f"{indicator.name} may have been bad for longer than {limit} {where}, but some samples are unknown"
            result = structs.replace(result, verdict="inconclusive", sentence=sentence, hint=BUSY_HINT, measured=None)
        if result.verdict == "pass" and saved and (longest := _longest_outage(known, saved)) > limit.ns:
            sentence = f"without the replaced pods, {indicator.name} was bad for at least {format_lower_bound(longest)} {where}"
            hint = "a Service sends no requests to replaced pods; probe through the Service, or add a readiness probe"
            result = structs.replace(result, verdict="inconclusive", sentence=sentence, hint=hint, measured=None)
    return result


def _longest_outage(points: Sequence[IndicatorPoint], also_bad: Collection[int]) -> int:
    """Return the least time that the longest run of bad samples lasted, in ns."""
    runs = groupby(points, key=lambda point: point.state == "bad" or point.tick in also_bad)
    outages = (list(samples) for is_bad, samples in runs if is_bad)
    return max((outage[-1].start - outage[0].end for outage in outages), default=0)
