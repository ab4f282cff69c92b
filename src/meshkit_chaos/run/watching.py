"""Computes how long a run must observe the system so that every objective can be evaluated.

Injection and revert times are given by plan node. All times are monotonic ns.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from meshkit_chaos.indicators import Follower, probes_of
from meshkit_chaos.plan import Plan, counted_from, step_of

_OF_SETTLING: Final = 2 * 10**9


def converged_by(plan: Plan, injected: Mapping[str, int]) -> int:
    """Return the time by which every ``converge`` objective has been observed for long enough, with a margin."""
    return _converged(plan, injected) + _margin(plan)


def _converged(plan: Plan, injected: Mapping[str, int]) -> int:
    """Return the time by which every ``converge`` objective has been observed for long enough, without a margin."""
    objectives = plan.scenario.objectives
    in_order = sorted(injected, key=injected.__getitem__)
    instants = [
        injected[node] + objective.observed_for.ns
        for objective in objectives
        if objective.type.starts_at == "injection"
        for node in counted_from(objective, objectives, in_order)[-1:]
    ]
    return max(instants, default=0)


def settled_by(plan: Plan, injected: Mapping[str, int], reverted: Mapping[str, int], *, now: int) -> int:
    """Return the time at which a settle phase that begins ``now`` may end.

    The phase has a minimum length if an objective applies to the phase itself.
    """
    own = _OF_SETTLING if any(objective.during == "settle" for objective in plan.scenario.objectives) else 0
    return max(max(now, _converged(plan, injected), _recovered(plan, reverted)) + _margin(plan), now + own)


def good_enough_from(plan: Plan, injected: Mapping[str, int], reverted: Mapping[str, int], *, now: int) -> int | None:
    """Return the time from which one good round of every indicator ends the settle phase early.

    The margin only waits for such a round. Return None if more rounds could matter: for a ``stay`` objective, or with an
    external metrics server.
    """
    if plan.sample_lag.ns or any(objective.type.measures != "time" for objective in plan.scenario.objectives):
        return None
    asked = max(_converged(plan, injected), _recovered(plan, reverted))
    return max(asked, now + _margin(plan)) if asked > now else None


def tolerated(plan: Plan) -> dict[str, int]:
    """Return, by indicator, how long to observe an ongoing outage to know whether ``stay`` tolerates it, in ns."""
    longest: dict[str, int] = {}
    for objective in plan.scenario.objectives:
        if objective.type.measures == "share" and (objective.tolerate is None or objective.tolerate.ns):
            watched = (objective.tolerate.ns if objective.tolerate else 0) + _margin(plan)
            longest[objective.indicator] = max(watched, longest.get(objective.indicator, 0))
    return longest


def after_undo(plan: Plan, last_good: Mapping[str, int], undos: Iterable[int]) -> dict[str, int]:
    """Return, by indicator, how long to observe an outage that a revert may have caused, in ns.

    Such an outage counts only if it never ends.
    """
    since = min(undos, default=None)
    timed = (one.indicator for one in plan.scenario.objectives if one.type.starts_at == "injection" or one.after is not None)
    recent = (name for name in timed if since is not None and last_good.get(name, 0) >= since - _margin(plan))
    return dict.fromkeys(recent, plan.scenario.rollback.within.ns)


def _recovered(plan: Plan, reverted: Mapping[str, int]) -> int:
    """Return the time by which every ``recover`` objective has been observed for long enough, without a margin."""
    last = max(reverted.values(), default=0)
    instants = [
        max(_of_step(reverted, objective.after), default=last) + objective.observed_for.ns
        for objective in plan.scenario.objectives
        if objective.type.starts_at == "revert"
    ]
    return max(instants, default=0)


def _of_step(instants: Mapping[str, int], step_id: str | None) -> list[int]:
    """Return the times, out of those given by plan node, that belong to the injections of one step."""
    return [instant for node, instant in instants.items() if step_of(node) == step_id]


def _margin(plan: Plan) -> int:
    """Return the extra observation time in ns: three rounds of the slowest source, plus the longest probe timeout.

    The last round must be requested and answered before the run ends.
    """
    probes = probes_of(plan.scenario.indicators)
    read = {source for indicator in plan.scenario.indicators for source in Follower(indicator, probes).sources}
    rounds = [(probes[source].every if source in probes else plan.round_every).ns for source in read]
    return 3 * max(rounds, default=plan.round_every.ns) + max((probe.timeout.ns for probe in probes.values()), default=0)
