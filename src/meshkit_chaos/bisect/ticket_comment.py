"""Posts the result of a bisect search as a comment on the open ticket for the failure.

It never opens, reopens or closes a ticket. Posting is idempotent: the comment carries a key derived from the result, and is
skipped if the ticket already has that key. It bypasses the outbox, where it would count as an update on the failure itself.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing
from pathlib import Path

from msgspec import structs

from meshkit_chaos.bisect.result_json_types import BisectResult
from meshkit_chaos.bisect.search_report import key_facts
from meshkit_chaos.errors import CannotRun
from meshkit_chaos.history.project_store_opener import open_history
from meshkit_chaos.notify.delivery_types import Delivery, NotifyAction
from meshkit_chaos.notify.failure_signature import short_hash
from meshkit_chaos.notify.message_content import Fact, Link, Message, Point, Section
from meshkit_chaos.notify.message_threads import Thread, group_threads
from meshkit_chaos.notify.outbox import load_deliveries
from meshkit_chaos.notify.routes_file import open_channel, read_routes
from meshkit_chaos.notify.ticket_lifecycle import TicketStep
from meshkit_chaos.notify.ticket_sender import TicketSender, Tracker, TrackerError
from meshkit_chaos.notify.ticket_text import build_comment, delivery_key, has_delivery_marker, ticket_key


def find_failure_reports(result: BisectResult, deliveries: Sequence[Delivery], *, channel: str) -> list[NotifyAction]:
    """Return the first notification of each open thread in a channel that is about the bisected failure."""
    return [
        thread.now[0].action
        for thread in group_threads(deliveries, channel).values()
        if thread.open and _is_about_failure(thread, result)
    ]


def _is_about_failure(thread: Thread, result: BisectResult) -> bool:
    """Return whether a notification thread matches a search's scenario, environment class, branch and objective."""
    causes = thread.causes_by_scenario.get((result.scenario, result.environment_class), ())
    same_branch = not result.branch or thread.named_branch in ("", result.branch)
    return same_branch and any(cause.kind == "missed" and result.objective in ("", cause.objective) for cause in causes)


def comment_on_ticket(tracker: Tracker, report: NotifyAction, result: BisectResult, *, link: str) -> Iterator[tuple[str, str]]:
    """Post a bisect result on the failure's open ticket, at most once, and yield the action taken and the ticket's URL.

    ``report`` is the notification that first reported the failure. Nothing is yielded if the ticket has been closed. Raises
    TrackerError.
    """
    key = short_hash(report.key, result.scenario, result.outcome, result.suspects, result.steps)
    action = structs.replace(report, key=f"bisect:{key}", message=_build_message(result, cause=report.message.cause, link=link))
    ticket = min(
        (delivery for delivery in tracker.find_tickets(ticket_key(report)) if delivery.open),
        key=lambda delivery: delivery.order,
        default=None,
    )
    if ticket is None:
        return
    if any(has_delivery_marker(text, delivery_key(action)) for text in tracker.comments(ticket.reference, since=0)):
        yield "said already", ticket.url
    else:
        tracker.add_comment(
            ticket.reference, build_comment(action, TicketStep(do="comment", on=ticket, reason="a bisect search finished"))
        )
        yield "commented", ticket.url


def _build_message(result: BisectResult, *, cause: str, link: str) -> Message:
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


def post_on_tickets(result: BisectResult, *, routes: Path, history: str, link: str) -> Iterator[tuple[str, str]]:
    """Post a bisect result on the matching ticket in each issue tracker, and yield each action taken and its URL.

    Raises CannotRun if a tracker fails.
    """
    routes_file = read_routes(routes)
    with open_history(history) as store, store.database.reading() as connection:
        sent = load_deliveries(connection)
    for channel in (configured.id for configured in routes_file.routing.channels if configured.keeps_tickets):
        for report in find_failure_reports(result, sent, channel=channel):
            with closing(open_channel(routes_file, channel)) as sender:
                assert isinstance(sender, TicketSender)
                try:
                    yield from comment_on_ticket(sender.tracker, report, result, link=link)
                except TrackerError as error:
                    raise CannotRun(f"could not post to {channel}: {error}", hint="it is safe to retry") from error


def describe_posts(posted: Iterable[tuple[str, str]]) -> str:
    """Return a line for each action and URL."""
    words = {"said already": "already posted", "renewed": "updated"}
    return "\n".join(f"{words.get(did, did)}: {url}" for did, url in posted)
