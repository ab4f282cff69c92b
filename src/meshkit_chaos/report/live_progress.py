"""The progress of a run for the live view, accumulated from its journal entries."""

from dataclasses import dataclass, replace
from typing import Final

from meshkit_chaos.report.events import EventDescription, describe_event, describe_fault, describe_targets
from meshkit_chaos.slo import Goodness
from meshkit_chaos.verdict.journal import events as ev

_NOTHING_YET: Final = EventDescription("", "", "noise")


@dataclass(frozen=True, slots=True, kw_only=True)
class Progress:
    """The current state of a run, for the live view.

    ``faults``: the description of each active fault, by plan node. ``indicators``: the latest state of each indicator, by name.
    """

    scenario: str = ""
    title: str = ""
    started_at: int | None = None
    now: int = 0
    phase: str = "start"
    faults: tuple[tuple[str, str], ...] = ()
    indicators: tuple[tuple[str, Goodness], ...] = ()
    last: EventDescription = _NOTHING_YET
    alarm: str = ""
    outcome: str = ""
    roles: tuple[tuple[str, str], ...] = ()
    quiet: bool = False

    @property
    def elapsed(self) -> float:
        """The seconds from the start of the run to the latest known time."""
        return (self.now - self.started_at) / 1e9 if self.started_at is not None else 0.0


def apply_entry(progress: Progress, entry: ev.Entry) -> Progress:
    line = describe_event(entry.event, roles_by_node=dict(progress.roles), quiet=progress.quiet)
    started_at = entry.t if progress.started_at is None else progress.started_at
    updated = replace(progress, started_at=started_at, now=max(entry.t, progress.now))
    if line.weight in ("main", "alarm"):
        updated = replace(updated, last=line)
    if line.weight == "alarm":
        updated = replace(updated, alarm=f"{line.word}: {line.text}")
    return _apply_event(updated, entry.event)


def _apply_event(progress: Progress, event: ev.AnyEvent | ev.Unknown) -> Progress:
    """Return the progress with its phase, active faults, indicator states or outcome updated by an event."""
    match event:
        case ev.RunStarted(plan=plan):
            roles = tuple(describe_targets(plan).items())
            return replace(progress, scenario=plan.scenario.id, title=plan.scenario.title, roles=roles, quiet=plan.quiet)
        case ev.PhaseEntered(phase=phase):
            return replace(progress, phase=phase)
        case ev.FaultIntended(node=node):
            return replace(
                progress, faults=(*_faults_without(progress, node), (node, describe_fault(event, dict(progress.roles))))
            )
        case ev.RevertDone(node=node):
            return replace(progress, faults=_faults_without(progress, node))
        case ev.IndicatorChanged():
            return _update_indicator(progress, event)
        case ev.RunFinished(outcome=outcome):
            return replace(progress, outcome=outcome)
        case _:
            return progress


def _faults_without(progress: Progress, node: str) -> tuple[tuple[str, str], ...]:
    """Return a run's active faults, except the one that the plan's step with the id ``node`` injected."""
    return tuple(pair for pair in progress.faults if pair[0] != node)


def _update_indicator(progress: Progress, event: ev.IndicatorChanged) -> Progress:
    """Return a run's live progress, updated with an indicator's new state (good, bad or unknown)."""
    others = tuple(indicator for indicator in progress.indicators if indicator[0] != event.indicator)
    return replace(progress, indicators=tuple(sorted((*others, (event.indicator, event.state)))))


def advance_clock(progress: Progress, now: int) -> Progress:
    """Return a run's progress with its current time moved forward to ``now`` (monotonic ns)."""
    return replace(progress, now=max(now, progress.now))
