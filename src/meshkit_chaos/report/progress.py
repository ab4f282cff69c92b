"""The progress of a run for the live view, accumulated from its journal entries."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final

from meshkit_chaos.journal import events as ev
from meshkit_chaos.report.narrative import NarrativeLine, fault_text, roles, tell
from meshkit_chaos.slo import Goodness

_NOTHING_YET: Final = NarrativeLine("", "", "noise")


@dataclass(frozen=True, slots=True, kw_only=True)
class Progress:
    """The current state of a run, for the live view.

    ``faults``: the description of each active fault, by plan node. ``indicators``: the latest state of each indicator, by name.
    """

    title: str = ""
    began: int | None = None
    now: int = 0
    phase: str = "start"
    faults: tuple[tuple[str, str], ...] = ()
    indicators: tuple[tuple[str, Goodness], ...] = ()
    last: NarrativeLine = _NOTHING_YET
    alarm: str = ""
    ended: str = ""
    roles: tuple[tuple[str, str], ...] = ()
    quiet: bool = False

    @property
    def elapsed(self) -> float:
        """The seconds from the start of the run to the latest known time."""
        return (self.now - self.began) / 1e9 if self.began is not None else 0.0


def advance(progress: Progress, entry: ev.Entry) -> Progress:
    """Return a run's progress after one more journal entry."""
    told = tell(entry.event, roles_by_node=dict(progress.roles), quiet=progress.quiet)
    began = entry.t if progress.began is None else progress.began
    moved = replace(progress, began=began, now=max(entry.t, progress.now))
    if told.weight in ("main", "alarm"):
        moved = replace(moved, last=told)
    if told.weight == "alarm":
        moved = replace(moved, alarm=f"{told.word}: {told.text}")
    return _folded(moved, entry.event)


def _folded(progress: Progress, event: ev.AnyEvent | ev.Unknown) -> Progress:
    """Return the progress with its phase, active faults, indicator states or outcome updated by an event."""
    match event:
        case ev.RunStarted(plan=plan):
            return replace(progress, title=plan.scenario.title, roles=tuple(roles(plan).items()), quiet=plan.quiet)
        case ev.PhaseEntered(phase=phase):
            return replace(progress, phase=phase)
        case ev.FaultIntended(node=node):
            return replace(progress, faults=(*_without(progress, node), (node, fault_text(event, dict(progress.roles)))))
        case ev.RevertDone(node=node):
            return replace(progress, faults=_without(progress, node))
        case ev.IndicatorChanged():
            return _observed(progress, event)
        case ev.RunFinished(outcome=outcome):
            return replace(progress, ended=outcome)
        case _:
            return progress


def _without(progress: Progress, node: str) -> tuple[tuple[str, str], ...]:
    """Return the active faults, except the one that this plan node injected."""
    return tuple(pair for pair in progress.faults if pair[0] != node)


def _observed(progress: Progress, event: ev.IndicatorChanged) -> Progress:
    """Return the progress with an indicator's new state."""
    others = tuple(one for one in progress.indicators if one[0] != event.indicator)
    return replace(progress, indicators=tuple(sorted((*others, (event.indicator, event.state)))))


def passed(progress: Progress, now: int) -> Progress:
    """Return a run's progress with its current time moved forward to ``now`` (monotonic ns)."""
    return replace(progress, now=max(now, progress.now))
