"""Posts the result of a bisect search as a comment on the open ticket for the failure.

It never opens, reopens or closes a ticket. Posting is idempotent: the comment carries a key derived from the result, and is
skipped if the ticket already has that key. It bypasses the outbox, where it would count as an update on the failure itself.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from msgspec import structs

from meshkit_chaos.culprit.explaining import key_facts
from meshkit_chaos.culprit.results import BisectResult
from meshkit_chaos.deliver.action import Action, Delivery
from meshkit_chaos.deliver.cause import digest
from meshkit_chaos.deliver.message import Fact, Link, Message, Point, Section
from meshkit_chaos.deliver.threads import Thread, threads
from meshkit_chaos.deliver.ticket_life import TicketStep
from meshkit_chaos.deliver.ticket_text import answer, delivery_key, marks_delivery, ticket_key
from meshkit_chaos.deliver.tracking import Tracker


def reports_of(result: BisectResult, deliveries: Sequence[Delivery], *, channel: str) -> list[Action]:
    """Return the first notification of each open thread in a channel that is about the bisected failure."""
    return [
        thread.now[0].action for thread in threads(deliveries, channel).values() if thread.open and _is_about(thread, result)
    ]


def _is_about(thread: Thread, result: BisectResult) -> bool:
    """Return whether a notification thread matches a search's scenario, environment class, branch and objective."""
    causes = thread.scopes.get((result.scenario, result.environment_class), ())
    same_branch = not result.branch or thread.said_branch in ("", result.branch)
    return same_branch and any(cause.kind == "missed" and result.objective in ("", cause.objective) for cause in causes)


def comment_on_ticket(tracker: Tracker, report: Action, result: BisectResult, *, link: str) -> Iterator[tuple[str, str]]:
    """Post a bisect result on the failure's open ticket, at most once, and yield the action and the URL.

    Nothing is yielded if the ticket has been closed. Raises TrackerStopped.
    """
    key = digest(report.key, result.scenario, result.outcome, result.suspects, result.steps)
    action = structs.replace(report, key=f"bisect:{key}", message=_message(result, cause=report.message.cause, link=link))
    ticket = min((one for one in tracker.marked(ticket_key(report)) if one.open), key=lambda one: one.order, default=None)
    if ticket is None:
        return
    if any(marks_delivery(text, delivery_key(action)) for text in tracker.comments(ticket.reference, since=0)):
        yield "said already", ticket.url
    else:
        tracker.say(ticket.reference, answer(action, TicketStep(do="comment", on=ticket, reason="a bisect search finished")))
        yield "commented", ticket.url


def _message(result: BisectResult, *, cause: str, link: str) -> Message:
    """Build the notification message that presents a bisect result on a ticket."""
    notes = Section(heading="Notes", points=tuple(Point(text=note) for note in result.notes))
    return Message(
        title=result.sentence,
        lead=f"{result.sentence}.",
        tone="neutral",
        facts=tuple(Fact(label=label, value=value) for label, value in key_facts(result)),
        sections=(notes,) if result.notes else (),
        command=result.command,
        links=(Link(text="All runs of the search", url=link),) if link else (),
        cause=cause,
    )
