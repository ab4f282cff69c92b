"""The sender for issue trackers, which finds a failure's ticket, then opens, comments on, reopens or closes it.

It wraps a ``Tracker`` (GitHub or Jira). A ticket is found by our own records, and by its label or marker. Sending is safe to
repeat once the tracker shows what it received: every text contains the key of its notification, and is not written again if it
is already there. A tracker's failure is returned as an outcome, and never raised.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final, Protocol

from msgspec import Struct

from meshkit_chaos.notify.channels.protocol import AmbiguityPolicy, RateLimit, RequestPreview
from meshkit_chaos.notify.model import (
    Delivered,
    Delivery,
    Found,
    LookupFailed,
    LookupResult,
    MaybeDelivered,
    NotFound,
    NotifyAction,
    Receipt,
    Rejected,
    RetryLater,
    SendOutcome,
    Ticket,
)
from meshkit_chaos.notify.routes.settings import NotifyRules, Owner
from meshkit_chaos.notify.tickets.lifecycle import TicketStep, TrackerTicket, choose_ticket_step
from meshkit_chaos.notify.tickets.text import (
    TextBlock,
    TrackerOwner,
    build_comment,
    build_description,
    build_duplicate_comment,
    delivery_key,
    has_delivery_marker,
    ticket_key,
    ticket_title,
)
from meshkit_chaos.scenario.owners import same_name
from meshkit_chaos.slo import Duration

_CLOCK_MARGIN_NS: Final = 3600 * 10**9
"""How far the tracker's clock may be behind ours. Comments are read from this long before the decision."""
_PAST_TENSE: Final = {"comment": "commented", "reopen": "reopened", "close": "closed", "leave": "left"}


class TrackerError(Exception):
    """A failed request to an issue tracker, which ends the attempt with ``outcome``."""

    def __init__(self, outcome: RetryLater | MaybeDelivered | Rejected) -> None:
        super().__init__(outcome.why)
        self.outcome = outcome


class TicketDraft(Struct, frozen=True, kw_only=True):
    """An issue tracker ticket that is about to be opened.

    ``key`` identifies its failure, so that the ticket can be found again. ``labels`` are added to the channel's labels.
    """

    title: str
    blocks: tuple[TextBlock, ...]
    key: str
    labels: tuple[str, ...] = ()
    assignee: str = ""


class CreatedTicket(Struct, frozen=True, kw_only=True):
    """The id and URL of a newly created ticket, with a note about any fields that the tracker rejected."""

    reference: str
    url: str
    note: str = ""


class Tracker(Protocol):
    """The interface of an issue tracker client. Each call is one attempt, and raises ``TrackerError`` if it fails."""

    @property
    def rates(self) -> tuple[RateLimit, ...]:
        """The rate limits that each delivery to the tracker counts against."""
        ...

    @property
    def lag(self) -> Duration:
        """The longest time until the tracker lists a new ticket."""
        ...

    def resolve_owner(self, owner: Owner) -> TrackerOwner:
        """Return the account by which the tracker assigns and mentions an owner."""
        ...

    def fetch(self, reference: str) -> TrackerTicket | None:
        """Fetch a ticket by its id. Return None if it no longer exists."""
        ...

    def find_tickets(self, key: str) -> Sequence[TrackerTicket]:
        """Return all tickets that were opened for the recurring failure with this key.

        They are found by their label or, if no ticket has it, by the key that we store in each ticket.
        """
        ...

    def comments(self, reference: str, *, since: int) -> Iterable[str]:
        """Return the text of a ticket's comments from ``since`` (wall-clock ns) on.

        The footer lines by which we recognise our own comments must stay intact.
        """
        ...

    def preview_ticket(self, draft: TicketDraft) -> RequestPreview:
        """Return a preview of the request that would create a ticket."""
        ...

    def open(self, draft: TicketDraft) -> CreatedTicket:
        """Create a ticket."""
        ...

    def preview_comment(self, reference: str, blocks: Sequence[TextBlock]) -> RequestPreview:
        """Return a preview of the request that would add a comment to a ticket."""
        ...

    def add_comment(self, reference: str, blocks: Sequence[TextBlock]) -> None:
        """Add a comment to a ticket."""
        ...

    def reopen(self, reference: str) -> None:
        """Reopen a closed ticket."""
        ...

    def close(self, reference: str) -> None:
        """Close a ticket as resolved."""
        ...

    def close_duplicate(self, reference: str, *, kept: TrackerTicket) -> None:
        """Close a ticket as a duplicate of ``kept``."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class TicketSender:
    """A ``Sender`` that maintains one ticket per failure cause in an issue tracker.

    After an unknown outcome, it checks the tracker before sending again, because everyone would see a duplicate ticket.
    """

    tracker: Tracker
    rules: NotifyRules
    owners: tuple[Owner, ...] = ()

    @property
    def rates(self) -> tuple[RateLimit, ...]:
        """The rate limits of the issue tracker."""
        return self.tracker.rates

    @property
    def ambiguity_policy(self) -> AmbiguityPolicy:
        """The policy after an attempt with an unknown outcome, which is to check the tracker before sending again."""
        return "look"

    @property
    def lag(self) -> Duration:
        """The longest time until the tracker lists a new ticket."""
        return self.tracker.lag

    def close(self) -> None:
        """Do nothing, because the sender keeps no connection open."""

    def render(self, action: NotifyAction, thread: Sequence[Delivery]) -> RequestPreview:
        """Return a preview of the ticket or comment that would be written, assuming that our records are current.

        A ticket that we have no record of is shown as ``…``.
        """
        failure = _ticket_data(action)
        receipt = _last_ticket_receipt(thread)
        if receipt is None and failure is not None and failure.wish != "clean":
            return self.tracker.preview_ticket(
                self._build_draft(action, TicketStep(do="open", reason="the failure has no ticket"))
            )
        receipt = receipt or Receipt(did="", reference="…")
        ticket = TrackerTicket(reference=receipt.reference, order=0, open=receipt.did != "closed")
        step = (
            choose_ticket_step(failure, [ticket], rules=self.rules)
            if failure
            else TicketStep(do="leave", on=ticket, reason="the message is not about a failure")
        )
        return self.tracker.preview_comment(ticket.reference, build_comment(action, step))

    def send(self, action: NotifyAction, thread: Sequence[Delivery]) -> SendOutcome:
        """Open, comment on, reopen or close the ticket of the notification's failure."""
        failure = _ticket_data(action)
        if failure is None:
            why = f"an issue tracker accepts only messages about a failure, not the event type {action.occasion}"
            return Rejected(why=why, who="author", hint="route this event type to a chat, email or webhook channel")
        done: list[str] = []
        try:
            return Delivered(receipt=self._apply_next_step(action, failure, thread, done))
        except TrackerError as error:
            return _adjust_for_partial(done, error.outcome)

    def look_up(self, action: NotifyAction, thread: Sequence[Delivery]) -> LookupResult:
        """Check whether an earlier attempt delivered this notification to the issue tracker.

        It did if the ticket has the notification's text and needs no further closing or reopening.
        """
        failure = _ticket_data(action)
        if failure is None:
            return NotFound()
        try:
            tickets = self._find_tickets(action, thread)
            if (opened := _find_opened_by(action, tickets)) is not None:
                return Found(receipt=_build_receipt("opened", opened))
            step = choose_ticket_step(failure, tickets, rules=self.rules)
            if step.on is None or step.do in {"close", "reopen"} or not self._has_comment(action, step.on):
                return NotFound()
            return Found(receipt=_build_receipt("commented" if step.on.open else "closed", step.on))
        except TrackerError as error:
            return LookupFailed(why=error.outcome.why, retry=not isinstance(error.outcome, Rejected))

    def _apply_next_step(self, action: NotifyAction, failure: Ticket, thread: Sequence[Delivery], done: list[str]) -> Receipt:
        """Choose and perform the next step for a failure's ticket. Completed changes are appended to ``done``."""
        tickets = self._find_tickets(action, thread)
        step = choose_ticket_step(failure, tickets, rules=self.rules)
        if step.on is not None:
            self._close_duplicates(action, step.on, step.doubles, done)
        if (opened := _find_opened_by(action, tickets)) is not None:
            return _build_receipt("opened", opened)
        if step.on is None:
            if step.do == "leave":
                return Receipt(did="left", note=step.reason)
            return self._open_ticket(action, step)
        if step.do != "leave":
            self._update_ticket(action, step, step.on, done)
        return _build_receipt(_PAST_TENSE[step.do], step.on, note=step.reason)

    def _open_ticket(self, action: NotifyAction, step: TicketStep) -> Receipt:
        """Create the ticket for a notification. The ticket of a test message is closed again at once."""
        created = self.tracker.open(self._build_draft(action, step))
        if action.occasion == "test":
            self.tracker.close(created.reference)
        return Receipt(did="opened", reference=created.reference, url=created.url, note=created.note)

    def _update_ticket(self, action: NotifyAction, step: TicketStep, ticket: TrackerTicket, done: list[str]) -> None:
        """Comment on a ticket, and then reopen or close it. Sending again completes an interrupted update."""
        if not self._has_comment(action, ticket):
            self.tracker.add_comment(ticket.reference, build_comment(action, step))
            done.append("commented")
        if step.do == "reopen":
            self.tracker.reopen(ticket.reference)
        if step.do == "close" or action.occasion == "test":
            self.tracker.close(ticket.reference)

    def _close_duplicates(
        self, action: NotifyAction, kept: TrackerTicket, duplicates: Iterable[TrackerTicket], done: list[str]
    ) -> None:
        """Close each duplicate ticket with a comment that links to ``kept``. Completed changes are appended to ``done``."""
        for duplicate in duplicates:
            if not self._has_comment(action, duplicate):
                self.tracker.add_comment(duplicate.reference, build_duplicate_comment(action, kept))
                done.append("commented")
            self.tracker.close_duplicate(duplicate.reference, kept=kept)
            done.append("closed")

    def _find_tickets(self, action: NotifyAction, thread: Sequence[Delivery]) -> list[TrackerTicket]:
        """Return all tickets of a notification's failure: those that the tracker lists, and the one in our records."""
        found = {ticket.reference: ticket for ticket in self.tracker.find_tickets(ticket_key(action))}
        recorded = _last_ticket_receipt(thread)
        ticket = self.tracker.fetch(recorded.reference) if recorded is not None else None
        if (
            recorded is not None
            and ticket is not None
            and _tracker_location(recorded.url) in ("", _tracker_location(ticket.url))
        ):
            found[ticket.reference] = ticket
        return list(found.values())

    def _has_comment(self, action: NotifyAction, ticket: TrackerTicket) -> bool:
        """Return whether the ticket already has the comment for this notification."""
        key = delivery_key(action)
        return any(
            has_delivery_marker(text, key)
            for text in self.tracker.comments(ticket.reference, since=action.at - _CLOCK_MARGIN_NS)
        )

    def _build_draft(self, action: NotifyAction, step: TicketStep) -> TicketDraft:
        """Build the title, description, labels and assignee of a new ticket for a notification."""
        ticket = action.ticket
        name = (ticket.owner if ticket else "") or next(iter(action.message.mention), "")
        owner = next((owner for owner in self.owners if same_name(owner.name, name)), None)
        account = self.tracker.resolve_owner(owner) if owner else TrackerOwner(name=name)
        return TicketDraft(
            title=ticket_title(action.message),
            blocks=build_description(action, step, account),
            key=ticket_key(action),
            labels=ticket.labels if ticket else (),
            assignee=account.assignee,
        )


def _ticket_data(action: NotifyAction) -> Ticket | None:
    """Return a notification's issue tracker data, or None. A test message counts as a failure."""
    if action.ticket is None and action.occasion == "test":
        return Ticket(wish="failing", failed_at=action.at)
    return action.ticket


def _last_ticket_receipt(thread: Sequence[Delivery]) -> Receipt | None:
    """Return the thread's newest receipt that names a ticket, or None."""
    named = [earlier.receipt for earlier in thread if earlier.receipt is not None and earlier.receipt.reference]
    return named[-1] if named else None


def _tracker_location(url: str) -> str:
    """Return the repository or site part of a ticket's URL.

    The channel may since have moved to another one, where the same number is a different ticket.
    """
    return url.rpartition("/")[0]


def _find_opened_by(action: NotifyAction, tickets: Iterable[TrackerTicket]) -> TrackerTicket | None:
    """Return the oldest ticket whose description this notification wrote, or None."""
    key = delivery_key(action)
    return min((one for one in tickets if has_delivery_marker(one.description, key)), key=lambda one: one.order, default=None)


def _adjust_for_partial(done: list[str], outcome: RetryLater | MaybeDelivered | Rejected) -> SendOutcome:
    """Return the outcome of a ticket update that failed after the changes in ``done`` had already been made.

    If there are any, a retry becomes ``MaybeDelivered``, so that the tracker is checked before sending again.
    """
    if done and isinstance(outcome, RetryLater):
        return MaybeDelivered(why=f"{' and '.join(dict.fromkeys(done))}, then {outcome.why}")
    return outcome


def _build_receipt(operation: str, ticket: TrackerTicket, *, note: str = "") -> Receipt:
    """Build the receipt for an operation on a ticket, such as "commented"."""
    return Receipt(did=operation, reference=ticket.reference, url=ticket.url, note=note)
