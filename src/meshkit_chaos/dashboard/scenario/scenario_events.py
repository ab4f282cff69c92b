"""The events related to a scenario: overrides, changed gate decisions, tickets and messages.

Events are numbered chronologically, so that a chart can refer to them. Their text comes from outside sources.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from fnmatch import fnmatchcase
from typing import Any, Final

from msgspec import Struct, structs

from meshkit_chaos.dashboard.deliveries.page import lines
from meshkit_chaos.dashboard.shared.wording import day, minute
from meshkit_chaos.deliver.action import Delivery
from meshkit_chaos.gate.decision import EVIDENCE, GOOD
from meshkit_chaos.gate.log import LogEntry
from meshkit_chaos.gate.overrides import Override
from meshkit_chaos.judge.verdict import VerdictName
from meshkit_chaos.report.escape import clipped, one_line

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


def scenario_events(
    scenario: str,
    *,
    deliveries: Iterable[Delivery],
    overrides: Iterable[Override],
    entries: Sequence[LogEntry],
    former: Iterable[str] = (),
) -> tuple[ScenarioEvent, ...]:
    """Return the numbered events of one scenario, newest first, including events under its former names."""
    names = frozenset((scenario, *former))
    every = [*_sent(deliveries, names), *_accepted(overrides, names), *_decided(entries, names)]
    newest = sorted(every, key=lambda one: one.at)[-MAX_EVENTS:]
    return tuple(structs.replace(one, number=number) for number, one in enumerate(newest, start=1))[::-1]


def _sent(deliveries: Iterable[Delivery], names: frozenset[str]) -> Iterator[ScenarioEvent]:
    """Yield an event for each message or ticket about a scenario with one of these names."""
    for one in deliveries:
        if not any(cause.scenario in names for cause in one.action.causes):
            continue
        (line,) = lines([one])
        state = f"{line.state}: {line.did}" if line.did else line.state
        yield ScenarioEvent(
            at=one.settled_at if one.settled_at is not None else one.action.at,
            when=line.when,
            kind="ticket" if one.action.ticket is not None else "message",
            tone=line.tone,
            title=line.title,
            detail=f"{line.channel}, {line.occasion}; {state}; {line.reason}",
            href=line.href,
        )


def _accepted(overrides: Iterable[Override], names: frozenset[str]) -> Iterator[ScenarioEvent]:
    """Yield an event for each override whose pattern matches one of these scenario names."""
    for one in overrides:
        if any(fnmatchcase(name, one.scenario) for name in names):
            yield ScenarioEvent(
                at=one.created,
                when=day(one.created),
                kind="override",
                tone="inconclusive",
                title=one_line(f"{one.objective} accepted {one.accept}, until {day(one.expires)}"),
                detail=clipped(
                    one_line(f"{one.ticket}: {one.reason} ({one.author}, approved by {one.approver}; {one.id})"), 300
                ),
            )


def _decided(entries: Sequence[LogEntry], names: frozenset[str]) -> Iterator[ScenarioEvent]:
    """Yield an event for each gate decision whose result for the scenario differs from the previous decision."""
    before = ""
    for entry in entries:
        item = _item(entry, names) if entry.kind == "decision" else None
        code = str(item.get("code", "")) if item is not None else before
        if item is not None and code != before and not (before == "" and code in GOOD):
            yield ScenarioEvent(
                at=entry.at,
                when=minute(entry.at),
                kind="gate",
                tone="pass" if code in GOOD else "fail" if code in EVIDENCE else "inconclusive",
                title=one_line(f"{code}{'' if item.get('mode') == 'blocking' else ' (shadow)'}"),
                detail=clipped(one_line(str(item.get("sentence", ""))), 300),
            )
        before = code


def _item(entry: LogEntry, names: frozenset[str]) -> Mapping[str, Any] | None:
    """Return the item of a logged decision that is about the scenario, preferring the first unmet requirement."""
    found = [one for one in entry.mappings("items") if one.get("scenario") in names]
    return next((one for one in found if one.get("code") not in GOOD), found[0] if found else None)
