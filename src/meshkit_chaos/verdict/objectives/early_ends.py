"""How much of a phase was still to come when a run ended early.

The missing time could have lowered a share of failures. A miss is certain if it exceeds the share even of the whole phase.
"""

from typing import Final

from meshkit_chaos.plan import Plan
from meshkit_chaos.plan.nodes import HoldNode, InjectNode, RevertNode, UntilNode
from meshkit_chaos.plan.planner import max_action_time
from meshkit_chaos.slo import PhaseName
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.record import Record, phase_spans

_FOLLOWED_BY: Final[dict[PhaseName | None, PhaseName]] = {"settle": "verify", "verify": "teardown", None: "teardown"}
_SETTLE_MARGIN_NS: Final = 5 * 10**9
"""The settle phase lasts a few samples longer than its objectives need."""


def find_planned_end(record: Record) -> int:
    """Return until when a run followed its plan."""
    stops = (record.first(ev.AbortDecided), record.first(ev.WriterChanged))
    return min((stop[0].t for stop in stops if stop is not None), default=record.entries[-1].t)


def time_cut_by_signal(record: Record, *, before: int) -> int:
    """Return how many ns of the planned hold were left when a signal cancelled the run, if that was ``before`` a time."""
    signal = record.first(ev.SignalReceived)
    if signal is None or signal[0].t > before or record.started is None:
        return 0
    return time_left_in_phase(record, "hold", at=signal[0].t, with_actions=False)


def time_left_in_phase(record: Record, during: PhaseName | None, *, at: int, with_actions: bool) -> int:
    """Return for how many ns a phase, or with None the run, could at most have gone on after the time ``at``.

    ``with_actions`` counts the injections that were still to come as part of the hold.
    """
    assert record.started is not None
    plan, entered = record.started.plan, {span.phase for span in phase_spans(record) if span.start < at}
    if _FOLLOWED_BY.get(during, "settle") in entered or (during == "baseline" and entered & {"inject", "hold"}):
        return 0
    done = _find_finished_nodes(record, plan, at)
    left = [node for node in plan.nodes if node.id not in done]
    waits = 0
    for node in left:
        if isinstance(node, HoldNode | UntilNode):
            began = max((done.get(name, at) for name in node.after), default=at)
            waits += max(0, (node.lasting if isinstance(node, HoldNode) else node.timeout).ns - (at - began))
    action = max_action_time(plan.environment).ns
    injections = action * sum(isinstance(node, InjectNode) for node in left)
    faults = [node.id for node in plan.nodes if isinstance(node, InjectNode)]
    reverts = action * len(faults)
    observed = max((objective.observed_for.ns for objective in plan.scenario.objectives), default=0) + _SETTLE_MARGIN_NS
    # Without a revert step, a fault stays active until its objectives have been observed.
    held_on = observed if set(faults) - {node.injection for node in plan.nodes if isinstance(node, RevertNode)} else 0
    verification = plan.scenario.rollback.within.ns
    match during:
        case "baseline":
            return plan.steady_state_duration.ns
        case "hold":
            return waits + held_on + injections * with_actions
        case "inject":
            return injections + waits  # a rolling fault includes its pauses
        case "revert":
            return reverts
        case "settle":
            return observed + verification
        case "verify":
            return verification
        case _:
            return waits + injections + reverts + observed + verification


def _find_finished_nodes(record: Record, plan: Plan, at: int) -> dict[str, int]:
    """Return when each of the plan's nodes ended, for those that had by the time ``at``."""
    reverts = {node.injection: node.id for node in plan.nodes if isinstance(node, RevertNode)}
    done: dict[str, int] = {}
    for entry in (entry for entry in record.entries if entry.t <= at):
        match entry.event:
            case ev.HoldDone(node=node) | ev.ConditionDone(node=node) | ev.FaultInjected(node=node):
                done[node] = entry.t
            case ev.RevertDone(node=node) if node in reverts:
                done[reverts[node]] = entry.t
            case _:
                pass
    return done
