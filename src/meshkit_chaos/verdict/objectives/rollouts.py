"""Find the outages inside a rollout, and keep a later upgrade step from passing for a recovery.

If two versions cannot work together, the outage ends with the rollout or the rollback. Its length then only shows how long the
scenario waited.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby, pairwise

from msgspec import structs

from meshkit_chaos.base.formatting import format_list, format_lower_bound
from meshkit_chaos.faults.actions import RollOut
from meshkit_chaos.plan import step_of
from meshkit_chaos.slo import Duration, Indicator, Objective
from meshkit_chaos.verdict.indicators import IndicatorPoint
from meshkit_chaos.verdict.injection_windows import find_injections
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import FaultWindow, Record, fault_windows
from meshkit_chaos.verdict.model import Finding
from meshkit_chaos.verdict.objectives.false_recoveries import find_ticks_saved_by_old_pods
from meshkit_chaos.verdict.objectives.origins import find_origins, observed_points
from meshkit_chaos.verdict.objectives.stay_phases import find_phase_spans
from meshkit_chaos.verdict.validity.machine_load import BUSY_HINT

# Finds the outages inside a rollout that an objective would otherwise miss.
#
# A rollout is one long action, so a recovery time has no single start. A strategy such as ``Recreate`` takes the system down
# long before the new members start, and a replaced pod may answer probes when its Service no longer sends it requests.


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
        during = [
            one for one in observed_points(record, indicator) if window.intended <= one.requested <= (window.injected or 0)
        ]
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


@dataclass(frozen=True, slots=True, kw_only=True)
class _Pause:
    """The time between two changes of version. ``last`` is the indicator's last known sample in that time."""

    after: FaultWindow
    before: FaultWindow
    last: IndicatorPoint
    is_mixed: bool


def account_for_later_upgrades(
    result: Finding, record: Record, objective: Objective, indicator: Indicator, objectives: Sequence[Objective]
) -> Finding:
    """Make an objective that limits outages inconclusive if one may have ended only because more members changed version.

    A bad sample within one step, as during a slow election, only gets a note if the mixed cluster was good at another point.
    """
    if result.verdict == "fail" or not (result.measured or (objective.tolerate and objective.tolerate.ns)):
        return result
    pauses = list(_find_pauses(record, indicator))
    bad = [one for one in pauses if one.last.state == "bad" and _is_evaluated(record, one, objective, objectives)]
    working_directions = {one.after.version for one in pauses if one.last.state == "good" and one.is_mixed}
    for pause in bad:
        node, following = pause.after.node, pause.before.node
        if step_of(node) != step_of(following) or pause.after.version not in working_directions:
            sentence = (
                f"it is not known whether {indicator.name} recovers from {node}: it was still bad when {following} began, "
                "which may have ended the outage"
            )
            hint = f"make the `wait` or `pause` after {node} longer than the objective's limit"
            return structs.replace(result, verdict="inconclusive", sentence=sentence, hint=hint, measured=None, share=None)
    if not bad:
        return result
    note = f"it had not recovered from {format_list(one.after.node for one in bad)} when the next member changed its version"
    return structs.replace(result, sentence=f"{result.sentence}; {note}")


def _is_evaluated(record: Record, pause: _Pause, objective: Objective, objectives: Sequence[Objective]) -> bool:
    """Return whether a pause follows one of an objective's injections, or it or that injection is in the objective's phase."""
    if objective.type.measures == "recovery":
        origins = find_origins(record, objective, objectives)
        return any(not isinstance(origin, str) and origin.node == pause.after.node for origin in origins)
    spans = find_phase_spans(record, objective.during)
    return objective.during is None or any(span.start < pause.last.end and pause.after.intended < span.end for span in spans)


def _find_pauses(record: Record, indicator: Indicator) -> Iterator[_Pause]:
    """Yield the pauses between consecutive changes of version that have a known sample, and no other active fault."""
    windows = sorted(find_injections(record), key=lambda one: one.intended)
    if record.started is None or not any(one.version for one in windows):
        return
    known = [one for one in observed_points(record, indicator) if one.state != "unknown"]
    versions = dict.fromkeys(record.started.plan.capabilities.members, "old")
    for window, following in pairwise(windows):
        versions |= dict.fromkeys(window.members, window.version) if window.version else {}
        if not (window.version and following.version) or window.reverted is None:
            continue
        between = [one for one in known if window.reverted <= one.start and one.end <= following.intended]
        if between and not any(_is_other_active_fault(one, window) for one in windows):
            yield _Pause(after=window, before=following, last=between[-1], is_mixed=len({*versions.values()}) > 1)


def _is_other_active_fault(other: FaultWindow, upgrade: FaultWindow) -> bool:
    is_over = other.reverted is not None and other.reverted < upgrade.intended
    return not other.version and other.intended <= upgrade.intended and not is_over
