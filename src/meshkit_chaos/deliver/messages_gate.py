"""The notification messages about the release gate and its overrides."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from meshkit_chaos.clock import minute
from meshkit_chaos.deliver.message import Link, Message, Point, Section
from meshkit_chaos.deliver.message_parts import ci_links, facts, filled, line, short
from meshkit_chaos.deliver.messages_nights import dashboard
from meshkit_chaos.deliver.settings import Routing
from meshkit_chaos.gate.decision import EVIDENCE, Decision, Item, OverrideUse
from meshkit_chaos.gate.overrides import Override
from meshkit_chaos.judge.phrases import counted, listed
from meshkit_chaos.report.gate_words import name, ordered, pairs


def blocked(routing: Routing, decision: Decision, *, mention: Sequence[str]) -> Message:
    """Build the message that the gate blocks a release, with the reasons and what would open the gate."""
    items = [item for item in ordered(decision) if item.blocks]
    first = items[0] if items else None
    refused = [use for use in decision.overrides if use.refusal]
    sections = (
        Section(heading=f"reasons: {len(items)}", points=tuple(_point(item) for item in items)),
        Section(heading="rejected overrides", points=tuple(_use(use) for use in refused)),
    )
    return Message(
        title=line(f"{routing.project}: the gate is closed for {_build(decision.subject)}", 200),
        lead=line(decision.sentence, 600),
        tone="bad" if any(item.code in EVIDENCE for item in items) else "unsure",
        facts=facts(
            (
                *_subject(decision.subject),
                ("policy", decision.policy),
                ("first bad", _sighted(first, "first_bad")),
                ("last good", _sighted(first, "last_good")),
                ("to open", _without_commands(first) if first else ""),
            )
        ),
        sections=tuple(section for section in sections if section.points),
        command="\n".join(first.commands) if first else "",
        command_label="To open the gate",
        links=(*ci_links(decision.ci_run), *_compare(routing, first), *dashboard(routing)),
        mention=tuple(mention),
    )


def opened_gate(routing: Routing, decision: Decision) -> Message:
    """Build the message that a closed gate is open again. Its tone is ``unsure`` if overrides were needed."""
    used = [use for use in decision.overrides if not use.refusal]
    exceptions = (Section(heading="accepted by an override", points=tuple(_use(use) for use in used)),) if used else ()
    return Message(
        title=line(f"{routing.project}: the gate is open for {_build(decision.subject)}", 200),
        lead=line(decision.sentence, 600),
        tone="unsure" if used else "good",
        facts=facts((*_subject(decision.subject), ("policy", decision.policy))),
        sections=exceptions,
        links=(*ci_links(decision.ci_run), *dashboard(routing)),
    )


def override_used(routing: Routing, decision: Decision, use: OverrideUse) -> Message:
    """Build the message that an override let a result that did not pass through the gate."""
    return Message(
        title=line(f"{routing.project}: the override {use.id} was used for {_build(decision.subject)}", 200),
        lead=line(use.sentence, 600),
        tone="unsure",
        facts=facts(
            (
                ("scenario", use.scenario),
                ("objective", use.objective),
                ("approved", use.identity),
                *_subject(decision.subject),
            )
        ),
        links=(*ci_links(decision.ci_run), *dashboard(routing)),
    )


def override_expiring(routing: Routing, entry: Override, *, now: int) -> Message:
    """Build the message that an override expires soon, after which the failure that it accepts blocks again."""
    hours = (entry.expires - now) // (3600 * 10**9)
    left = counted(hours // 24, "day") if hours >= 48 else counted(hours, "hour")
    return Message(
        title=line(f"{routing.project}: the override {entry.id} expires in {left}", 200),
        lead=line(
            f"After {minute(entry.expires)}, the gate no longer accepts this ({entry.accept}). The reason for the override "
            f"was: {entry.reason}",
            600,
        ),
        tone="unsure",
        facts=facts(
            (
                ("scenario", entry.scenario),
                ("objective", entry.objective),
                ("ticket", entry.ticket),
                ("author", entry.author),
                ("approver", entry.approver),
                *_subject(entry.subject),
            )
        ),
        links=dashboard(routing),
    )


def _without_commands(item: Item) -> str:
    """Return a gate item's remedy without its commands, which are shown separately because facts get shortened."""
    remedy = item.remedy
    for command in item.commands:
        remedy = remedy.replace(f": {command}", "").replace(f"; and {command}", "")
    return remedy


def _build(subject: Mapping[str, str]) -> str:
    """Return a short name for the build under test: its version, its commit, or else all of its labels."""
    named = next((f"{key} {short(subject[key])}" for key in ("version", "commit") if key in subject), "")
    return named or pairs(subject)


def _subject(subject: Mapping[str, str]) -> tuple[tuple[str, str], ...]:
    """Return a build's labels as label and value pairs: version, commit and branch, and then the rest as one pair."""
    first = [key for key in ("version", "commit", "branch") if key in subject]
    rest = listed(f"{key}={value}" for key, value in subject.items() if key not in first)
    return (*((key, short(subject[key])) for key in first), ("subject", rest))


def _sighted(item: Item | None, which: str) -> str:
    """Return the time and build of a gate item's ``first_bad`` or ``last_good`` result, or "" if it has none."""
    sighting = getattr(item, which, None)
    return f"{minute(sighting.at)}, {_build(sighting.subject)}" if sighting is not None else ""


def _point(item: Item) -> Point:
    """Convert a reason that blocks the gate to a list item of a message."""
    return Point(text=line(f"{name(item)}: {item.sentence}"), tone="bad" if item.code in EVIDENCE else "unsure")


def _use(use: OverrideUse) -> Point:
    """Convert a used or rejected override to a list item of a message."""
    return Point(text=line(f"{use.id}: {use.sentence}"), tone="unsure")


def _compare(routing: Routing, item: Item | None) -> tuple[Link, ...]:
    """Return a link to the changes between a blocking item's last good and first bad commit, if they are known."""
    first = item.last_good.subject.get("commit", "") if item and item.last_good else ""
    last = item.first_bad.subject.get("commit", "") if item and item.first_bad else ""
    url = filled(routing.links.compare, first=first, last=last) if first != last else ""
    return (Link(text="what changed", url=url),) if url else ()
