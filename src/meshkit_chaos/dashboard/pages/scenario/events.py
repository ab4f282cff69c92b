"""The events related to a scenario: overrides, changed gate decisions, tickets and messages.

Events are numbered chronologically, so that a chart can refer to them. Their text comes from outside sources.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Any, Final

from msgspec import Struct, structs

from meshkit_chaos.base.escaping import one_line, truncate
from meshkit_chaos.dashboard.pages.deliveries import build_delivery_rows
from meshkit_chaos.gate.log.audit import LogEntry
from meshkit_chaos.gate.model import FAILURE_CODES, PASSING_CODES
from meshkit_chaos.gate.overrides.model import Override
from meshkit_chaos.history.trends.formats import format_day, format_minute
from meshkit_chaos.notify.model import Delivery
from meshkit_chaos.verdict.model import VerdictName

MAX_EVENTS: Final = 30
"""The number of newest events that are shown."""


class ScenarioEvent(Struct, frozen=True, kw_only=True):
    """An override, gate decision, ticket or message related to a scenario. ``href`` is an http(s) link or empty."""

    at: int
    when: str
    kind: str
    tone: VerdictName
    title: str
    detail: str
    href: str = ""
    number: int = 0

    @property
    def words(self) -> str:
        """A one-line description of the event, with its number, time, kind and title."""
        return f"{self.number}: {self.when}, {self.kind}: {self.title}"


def collect_scenario_events(
    scenario: str,
    *,
    deliveries: Iterable[Delivery],
    overrides: Iterable[Override],
    entries: Sequence[LogEntry],
    former_names: Iterable[str] = (),
) -> tuple[ScenarioEvent, ...]:
    """Return the numbered events of one scenario, newest first, including events under its former names."""
    names = frozenset((scenario, *former_names))
    events = [*_delivery_events(deliveries, names), *_override_events(overrides, names), *_gate_events(entries, names)]
    newest = sorted(events, key=lambda one: one.at)[-MAX_EVENTS:]
    return tuple(structs.replace(one, number=number) for number, one in enumerate(newest, start=1))[::-1]


def _delivery_events(deliveries: Iterable[Delivery], names: frozenset[str]) -> Iterator[ScenarioEvent]:
    """Yield an event for each message or ticket about a scenario with one of these names."""
    for delivery in deliveries:
        if not any(cause.scenario in names for cause in delivery.action.causes):
            continue
        (row,) = build_delivery_rows([delivery])
        state = f"{row.state}: {row.did}" if row.did else row.state
        yield ScenarioEvent(
            at=delivery.action.at,
            when=row.when,
            kind=f"ticket {row.ticket}" if row.ticket else "message",
            tone=row.tone,
            title=row.title,
            detail=f"{row.channel}, {row.occasion}; {state}; {row.reason}",
            href=row.href,
        )


def _override_events(overrides: Iterable[Override], names: frozenset[str]) -> Iterator[ScenarioEvent]:
    """Yield an event for each override whose pattern matches one of these scenario names."""
    for override in overrides:
        if any(fnmatchcase(name, override.scenario) for name in names):
            yield ScenarioEvent(
                at=override.created,
                when=format_day(override.created),
                kind="override",
                tone="inconclusive",
                title=one_line(f"{override.objective} accepted {override.accept}, until {format_day(override.expires)}"),
                detail=truncate(
                    one_line(
                        f"{override.ticket}: {override.reason} ({override.author}, approved by {override.approver}; "
                        f"{override.id})"
                    ),
                    300,
                ),
            )


def _gate_events(entries: Sequence[LogEntry], names: frozenset[str]) -> Iterator[ScenarioEvent]:
    """Yield an event for each gate decision whose result for the scenario differs from the previous decision."""
    previous = ""
    for entry in entries:
        item = _find_decision_item(entry, names) if entry.kind == "decision" else None
        code = str(item.get("code", "")) if item is not None else previous
        if item is not None and code != previous and not (previous == "" and code in PASSING_CODES):
            yield ScenarioEvent(
                at=entry.at,
                when=format_minute(entry.at),
                kind="gate",
                tone="pass" if code in PASSING_CODES else "fail" if code in FAILURE_CODES else "inconclusive",
                title=one_line(f"{code}{'' if item.get('mode') == 'blocking' else ' (shadow)'}"),
                detail=truncate(one_line(str(item.get("sentence", ""))), 300),
            )
        previous = code


def _find_decision_item(entry: LogEntry, names: frozenset[str]) -> Mapping[str, Any] | None:
    """Return what a logged release gate decision found for a scenario with one of these names, or None.

    If several requirements cover the scenario, the first unmet one is preferred.
    """
    found = [one for one in entry.mappings("items") if one.get("scenario") in names]
    return next((one for one in found if one.get("code") not in PASSING_CODES), found[0] if found else None)
