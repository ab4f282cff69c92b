"""Computes how long a run must observe the system so that every objective can be evaluated.

Injection and revert times are given by plan node. All times are monotonic ns.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from meshkit_chaos.plan import Plan, injections_evaluated_by, step_of
from meshkit_chaos.verdict.indicators import SCRAPE, IndicatorTracker, probes_by_name

_MIN_SETTLE_PHASE_NS: Final = 2 * 10**9


def converge_observation_end(plan: Plan, injected: Mapping[str, int]) -> int:
    """Return the time until which a run must observe the system to evaluate all its ``converge`` objectives.

    These limit the time from an injection to recovery. ``injected`` maps plan nodes to injection times. A margin for sampling
    is included.
    """
    return _converge_end(plan, injected) + _sampling_margin(plan)


def _converge_end(plan: Plan, injected: Mapping[str, int]) -> int:
    """Return the time until which ``converge`` objectives (injection to recovery) need samples, without a margin."""
    objectives = plan.scenario.objectives
    in_order = sorted(injected, key=injected.__getitem__)
    instants = [
        injected[node] + objective.observed_for.ns
        for objective in objectives
        if objective.type.starts_at == "injection"
        for node in injections_evaluated_by(objective, objectives, in_order)[-1:]
    ]
    return max(instants, default=0)


def settle_phase_end(plan: Plan, injected: Mapping[str, int], reverted: Mapping[str, int], *, now: int) -> int:
    """Return when a run's settle phase, the observation after the last step and revert, may end if it begins ``now``.

    ``injected`` and ``reverted`` map plan nodes to times. The phase has a minimum length if an objective applies to the phase
    itself.
    """
    is_measured = any(objective.during == "settle" or objective.on_proxy for objective in plan.scenario.objectives)
    own = _MIN_SETTLE_PHASE_NS if is_measured else 0
    return max(max(now, _converge_end(plan, injected), _recover_end(plan, reverted)) + _sampling_margin(plan), now + own)


def earliest_settle_end(plan: Plan, injected: Mapping[str, int], reverted: Mapping[str, int], *, now: int) -> int | None:
    """Return the time from which a good sample of every indicator ends the run's final observation (settle phase) early.

    The phase's margin only waits for such a sample. Return None if more samples could matter: for a ``stay`` objective, or with
    an external metrics server.
    """
    if plan.sample_lag.ns or any(objective.type.measures != "recovery" for objective in plan.scenario.objectives):
        return None
    required = max(_converge_end(plan, injected), _recover_end(plan, reverted))
    return max(required, now + _sampling_margin(plan)) if required > now else None


def stay_outage_waits(plan: Plan) -> dict[str, int]:
    """Return, by indicator, how many ns to keep observing an outage that is still going on at the end of a run.

    That is long enough to know whether the outage exceeds what the ``stay`` (availability) objectives tolerate.
    """
    longest: dict[str, int] = {}
    for objective in plan.scenario.objectives:
        if objective.type.measures == "share" and (objective.tolerate is None or objective.tolerate.ns):
            watched = (objective.tolerate.ns if objective.tolerate else 0) + _sampling_margin(plan)
            longest[objective.indicator] = max(watched, longest.get(objective.indicator, 0))
    return longest


def revert_outage_waits(plan: Plan, last_good: Mapping[str, int], revert_times: Iterable[int]) -> dict[str, int]:
    """Return, by indicator, how long to observe an outage that a revert may have caused, in ns.

    Such an outage counts only if it never ends, and not at all with ``flaps: allowed``.
    """
    since = min(revert_times, default=None)
    strict = (objective for objective in plan.scenario.objectives if objective.flaps != "allowed")
    timed = (
        objective.indicator for objective in strict if objective.type.starts_at == "injection" or objective.after is not None
    )
    recent = (name for name in timed if since is not None and last_good.get(name, 0) >= since - _sampling_margin(plan))
    return dict.fromkeys(recent, plan.scenario.rollback.within.ns)


def _recover_end(plan: Plan, reverted: Mapping[str, int]) -> int:
    """Return the time until which ``recover`` objectives (revert to recovery) need samples, without a margin."""
    last = max(reverted.values(), default=0)
    instants = [
        max(_times_of_step(reverted, objective.after), default=last) + objective.observed_for.ns
        for objective in plan.scenario.objectives
        if objective.type.starts_at == "revert"
    ]
    return max(instants, default=0)


def _times_of_step(times: Mapping[str, int], step_id: str | None) -> list[int]:
    """Return the injection or revert times that belong to one scenario step, out of ``times`` by plan node."""
    return [instant for node, instant in times.items() if step_of(node) == step_id]


def _sampling_margin(plan: Plan) -> int:
    """Return the extra observation time in ns: three sampling intervals of the slowest source, plus a probe timeout.

    The longest probe timeout is used. The last sample must be requested and answered before the run ends, and a cached
    page must have expired.
    """
    probes = probes_by_name(plan.scenario.indicators)
    read = {source for indicator in plan.scenario.indicators for source in IndicatorTracker(indicator, probes).sources}
    rounds = [(probes[source].every if source in probes else plan.round_every).ns for source in read]
    timeout = max((probe.timeout.ns for probe in probes.values()), default=0)
    return 3 * max(rounds, default=plan.round_every.ns) + timeout + (plan.page_age.ns if SCRAPE in read else 0)
