"""The notification messages about the release gate and its overrides."""

from collections.abc import Iterator, Mapping, Sequence

from meshkit_chaos.base.clock import format_utc_minute
from meshkit_chaos.base.formatting import format_count, format_list
from meshkit_chaos.gate.model import FAILURE_CODES, Decision, Item, OverrideUse
from meshkit_chaos.gate.output.wording import format_labels, item_name, overrides_to_list, sort_items
from meshkit_chaos.gate.overrides.model import Override
from meshkit_chaos.notify.messages.content import Link, Message, Point, Section
from meshkit_chaos.notify.messages.nightly import dashboard_links
from meshkit_chaos.notify.messages.parts import abbreviate_commit, build_facts, ci_links, clip_line, fill_url_template
from meshkit_chaos.notify.routes.model import Routing


def build_gate_blocked_message(routing: Routing, decision: Decision, *, mention: Sequence[str]) -> Message:
    """Build the message that the gate blocks a release, with the reasons and what would open the gate."""
    items = [item for item in sort_items(decision) if item.blocks]
    first = items[0] if items else None
    rejected = [use for use in overrides_to_list(decision)[0] if use.refusal]
    sections = (
        Section(heading=f"reasons: {len(items)}", points=tuple(_list_reasons(items))),
        Section(heading="rejected overrides", points=tuple(_override_point(use) for use in rejected)),
    )
    return Message(
        title=clip_line(f"{routing.project}: the gate is closed for {_format_checked_build(decision)}", 200),
        lead=clip_line(decision.sentence, 600),
        tone="bad" if any(item.code in FAILURE_CODES for item in items) else "unsure",
        facts=build_facts(
            (
                *_subject_facts(decision.subject),
                ("policy", decision.policy),
                ("first bad", _describe_sighting(first, "first_bad")),
                ("last good", _describe_sighting(first, "last_good")),
                ("to open", _remedy_without_commands(first) if first else ""),
            )
        ),
        sections=tuple(section for section in sections if section.points),
        command="\n".join(first.commands) if first else "",
        command_label="To open the gate" if len(items) < 2 else f"To clear the first of {len(items)} reasons",
        links=(*ci_links(decision.ci_run), *_compare_links(routing, first), *dashboard_links(routing)),
        mention=tuple(mention),
    )


def build_gate_opened_message(routing: Routing, decision: Decision) -> Message:
    """Build the message that a closed gate is open again. Its tone is ``unsure`` if overrides were needed."""
    used = [use for use in decision.overrides if not use.refusal]
    exceptions = (
        (Section(heading="accepted by an override", points=tuple(_override_point(use) for use in used)),) if used else ()
    )
    return Message(
        title=clip_line(f"{routing.project}: the gate is open for {_format_checked_build(decision)}", 200),
        lead=clip_line(decision.sentence, 600),
        tone="unsure" if used else "good",
        facts=build_facts((*_subject_facts(decision.subject), ("policy", decision.policy))),
        sections=exceptions,
        links=(*ci_links(decision.ci_run), *dashboard_links(routing)),
    )


def build_override_used_message(routing: Routing, decision: Decision, use: OverrideUse) -> Message:
    """Build the message that an override let a result that did not pass through the gate."""
    return Message(
        title=clip_line(f"{routing.project}: the override {use.id} was used for {_format_checked_build(decision)}", 200),
        lead=clip_line(use.sentence, 600),
        tone="unsure",
        facts=build_facts(
            (
                ("scenario", use.scenario),
                ("objective", use.objective),
                ("approved", use.identity),
                *_subject_facts(decision.subject),
            )
        ),
        links=(*ci_links(decision.ci_run), *dashboard_links(routing)),
    )


def build_override_expiring_message(routing: Routing, entry: Override, *, now: int) -> Message:
    """Build the message that an override expires soon, after which the failure that it accepts blocks again."""
    hours = (entry.expires - now) // (3600 * 10**9)
    remaining = format_count(hours // 24, "day") if hours >= 48 else format_count(hours, "hour") if hours else "under an hour"
    return Message(
        title=clip_line(f"{routing.project}: the override {entry.id} expires in {remaining}", 200),
        lead=clip_line(
            f"After {format_utc_minute(entry.expires)}, the gate no longer accepts this ({entry.accept}). The reason for "
            "the override "
            f"was: {entry.reason}",
            600,
        ),
        tone="unsure",
        facts=build_facts(
            (
                ("scenario", entry.scenario),
                ("objective", entry.objective),
                ("ticket", entry.ticket),
                ("author", entry.author),
                ("approver", entry.approver),
                *_subject_facts(entry.subject),
            )
        ),
        links=dashboard_links(routing),
    )


def _remedy_without_commands(item: Item) -> str:
    """Return the advice for fixing a reason that blocks the release gate, with its shell commands removed.

    The message shows the commands separately, because the advice may be shortened.
    """
    remedy = item.remedy
    for command in item.commands:
        remedy = remedy.replace(f": {command}", "").replace(f"; and {command}", "")
    return remedy


def _format_build_name(subject: Mapping[str, str]) -> str:
    """Return a short name for the build under test: its version, its commit, or else all of its labels."""
    named = next((f"{key} {abbreviate_commit(subject[key])}" for key in ("version", "commit") if key in subject), "")
    return named or format_labels(subject)


def _format_checked_build(decision: Decision) -> str:
    """Return a short name for the build that the gate checked: its digests, if it has neither a version nor a commit."""
    if decision.subject.keys() & {"version", "commit"} or not decision.digests:
        return _format_build_name(decision.subject)
    return f"digest {format_list(dict.fromkeys(digest[:12] for digest in decision.digests.values()))}"


def _subject_facts(subject: Mapping[str, str]) -> tuple[tuple[str, str], ...]:
    """Return the labels of the build under test as (label, value) pairs for a message.

    Version, commit and branch each get a pair, and all other labels share one.
    """
    first = [key for key in ("version", "commit", "branch") if key in subject]
    rest = format_list(f"{key}={value}" for key, value in subject.items() if key not in first)
    return (*((key, abbreviate_commit(subject[key])) for key in first), ("subject", rest))


def _describe_sighting(item: Item | None, attribute: str) -> str:
    """Describe when, and on which build, the scenario behind a gate blocking reason first failed or last passed.

    ``attribute`` is ``first_bad`` or ``last_good``. Returns "" if that result is unknown.
    """
    if item is None or (sighting := getattr(item, attribute)) is None:
        return ""
    where = f" in {cluster}" if (cluster := sighting.subject.get("cluster")) else ""
    return f"{format_utc_minute(sighting.at)}, {_format_build_name(sighting.subject)}{where}" + ", or earlier" * (
        not item.last_good
    )


def _list_reasons(items: Sequence[Item]) -> Iterator[Point]:
    """Yield the reasons that block the gate. Those without a scenario come first, each followed by its remedy.

    No other message reports such a reason, so a long list of failures must not push it out.
    """
    for item in sorted(items, key=lambda item: bool(item.scenario)):
        text = f"{item_name(item)}: {item.sentence}" if item.scenario or item.requirement else item.sentence
        yield Point(text=clip_line(text), tone="bad" if item.code in FAILURE_CODES else "unsure")
        if not item.scenario and item.remedy:
            yield Point(text=clip_line(f"to fix this: {item.remedy}"), count=0)


def _override_point(use: OverrideUse) -> Point:
    """Convert a release gate override that was used or rejected to a bullet point of a notification."""
    return Point(text=clip_line(f"{use.id}: {use.sentence}"), tone="unsure")


def _compare_links(routing: Routing, item: Item | None) -> tuple[Link, ...]:
    """Return a link to the diff between the last good and first bad commit of a gate blocking reason, if both are known."""
    first = item.last_good.subject.get("commit", "") if item and item.last_good else ""
    last = item.first_bad.subject.get("commit", "") if item and item.first_bad else ""
    url = fill_url_template(routing.links.compare, first=first, last=last) if first != last else ""
    return (Link(text="what changed", url=url),) if url else ()
