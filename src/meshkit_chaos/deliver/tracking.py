"""The sender for issue trackers, which finds a failure's ticket, then opens, comments on, reopens or closes it.

It wraps a ``Tracker`` (GitHub or Jira). A ticket is found by our own records, and by its label or marker. Sending is safe to
repeat once the tracker shows what it received: every text contains the key of its notification, and is not written again if it
is already there. A tracker's failure is returned as an outcome, and never raised.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final, Protocol

from msgspec import Struct

from meshkit_chaos.deliver.action import (
    Action,
    Again,
    CannotLook,
    Delivered,
    Delivery,
    Found,
    Look,
    NotThere,
    Outcome,
    Receipt,
    Refused,
    Ticket,
    Unsure,
)
from meshkit_chaos.deliver.owner import Owner
from meshkit_chaos.deliver.rules import NotifyRules
from meshkit_chaos.deliver.sending import Rate, Rendered, WhenUnsure
from meshkit_chaos.deliver.ticket_life import Shown, TicketStep, next_step
from meshkit_chaos.deliver.ticket_text import (
    Owned,
    TextBlock,
    answer,
    delivery_key,
    farewell,
    marks_delivery,
    opening,
    ticket_key,
    title_of,
)
from meshkit_chaos.scenario.names import same_name
from meshkit_chaos.slo import Duration

_MARGIN_NS: Final = 3600 * 10**9
"""How far the tracker's clock may be behind ours. Comments are read from this long before the decision."""
_DID: Final = {"comment": "commented", "reopen": "reopened", "close": "closed", "leave": "left"}


class TrackerStopped(Exception):
    """A failed request to an issue tracker, which ends the attempt with ``outcome``."""

    def __init__(self, outcome: Again | Unsure | Refused) -> None:
        super().__init__(outcome.why)
        self.outcome = outcome


class TicketDraft(Struct, frozen=True, kw_only=True):
    """A ticket that is about to be opened. ``key`` is its marker, and ``labels`` are added to the channel's labels."""

    title: str
    blocks: tuple[TextBlock, ...]
    key: str
    labels: tuple[str, ...] = ()
    assignee: str = ""


class Opened(Struct, frozen=True, kw_only=True):
    """The id and URL of a newly created ticket, with a note about any fields that the tracker rejected."""

    reference: str
    url: str
    note: str = ""


class Tracker(Protocol):
    """The interface of an issue tracker client. Each call is one attempt, and raises ``TrackerError`` if it fails."""

    @property
    def rates(self) -> tuple[Rate, ...]:
        """The rate limits that each delivery to the tracker counts against."""
        ...

    @property
    def lag(self) -> Duration:
        """The longest time until the tracker lists a new ticket."""
        ...

    def owned(self, owner: Owner) -> Owned:
        """Return the account by which the tracker assigns and mentions an owner."""
        ...

    def fetch(self, reference: str) -> Shown | None:
        """Fetch a ticket by its id. Return None if it no longer exists."""
        ...

    def marked(self, key: str) -> Sequence[Shown]:
        """Return all tickets with the label for this ticket key or, if there are none, with its marker."""
        ...

    def comments(self, reference: str, *, since: int) -> Iterable[str]:
        """Return a ticket's comments from ``since`` (wall-clock ns) on, as text whose marker lines are intact."""
        ...

    def drafted(self, draft: TicketDraft) -> Rendered:
        """Return a preview of the request that would create a ticket."""
        ...

    def open(self, draft: TicketDraft) -> Opened:
        """Create a ticket."""
        ...

    def said(self, reference: str, blocks: Sequence[TextBlock]) -> Rendered:
        """Return a preview of the request that would add a comment to a ticket."""
        ...

    def say(self, reference: str, blocks: Sequence[TextBlock]) -> None:
        """Add a comment to a ticket."""
        ...

    def reopen(self, reference: str) -> None:
        """Reopen a closed ticket."""
        ...

    def close(self, reference: str) -> None:
        """Close a ticket as resolved."""
        ...

    def close_double(self, reference: str, *, kept: Shown) -> None:
        """Close a ticket as a duplicate of ``kept``."""
        ...


@dataclass(frozen=True, slots=True, kw_only=True)
class Tickets:
    """A ``Sender`` that maintains one ticket per failure cause in an issue tracker.

    After an unknown outcome, it checks the tracker before sending again, because everyone would see a duplicate ticket.
    """

    tracker: Tracker
    rules: NotifyRules
    owners: tuple[Owner, ...] = ()

    @property
    def rates(self) -> tuple[Rate, ...]:
        """The rate limits of the issue tracker."""
        return self.tracker.rates

    @property
    def when_unsure(self) -> WhenUnsure:
        """The policy after an attempt with an unknown outcome, which is to check the tracker before sending again."""
        return "look"

    @property
    def lag(self) -> Duration:
        """The longest time until the tracker lists a new ticket."""
        return self.tracker.lag

    def close(self) -> None:
        """Do nothing, because the sender keeps no connection open."""

    def render(self, action: Action, thread: Sequence[Delivery]) -> Rendered:
        """Return a preview of the ticket or comment that would be written, assuming that our records are current.

        A ticket that we have no record of is shown as ``…``.
        """
        wish = _wish(action)
        known = _recorded(thread)
        if known is None and wish is not None and wish.wish != "clean":
            return self.tracker.drafted(self._draft(action, TicketStep(do="open", reason="the failure has no ticket")))
        known = known or Receipt(did="", reference="…")
        on = Shown(reference=known.reference, order=0, open=known.did != "closed")
        step = (
            next_step(wish, [on], rules=self.rules)
            if wish
            else TicketStep(do="leave", on=on, reason="the message is not about a failure")
        )
        return self.tracker.said(on.reference, answer(action, step))

    def send(self, action: Action, thread: Sequence[Delivery]) -> Outcome:
        """Open, comment on, reopen or close the ticket of the notification's failure."""
        wish = _wish(action)
        if wish is None:
            why = f"an issue tracker accepts only messages about a failure, not the event type {action.occasion}"
            return Refused(why=why, who="author", hint="route this event type to a chat, email or webhook channel")
        done: list[str] = []
        try:
            return Delivered(receipt=self._sent(action, wish, thread, done))
        except TrackerStopped as stopped:
            return _after(done, stopped.outcome)

    def look(self, action: Action, thread: Sequence[Delivery]) -> Look:
        """Check whether the ticket already has this notification's text, and the state that it should leave."""
        wish = _wish(action)
        if wish is None:
            return NotThere()
        try:
            shown = self._shown(action, thread)
            if (opened := _opened_by(action, shown)) is not None:
                return Found(receipt=_receipt("opened", opened))
            step = next_step(wish, shown, rules=self.rules)
            if step.on is None or step.do in {"close", "reopen"} or not self._is_told(action, step.on):
                return NotThere()
            return Found(receipt=_receipt("commented" if step.on.open else "closed", step.on))
        except TrackerStopped as stopped:
            return CannotLook(why=stopped.outcome.why, retry=not isinstance(stopped.outcome, Refused))

    def _sent(self, action: Action, wish: Ticket, thread: Sequence[Delivery], done: list[str]) -> Receipt:
        """Choose and perform the next step for a failure's ticket. Completed changes are appended to ``done``."""
        shown = self._shown(action, thread)
        step = next_step(wish, shown, rules=self.rules)
        if step.on is not None:
            self._close_doubles(action, step.on, step.doubles, done)
        if (opened := _opened_by(action, shown)) is not None:
            return _receipt("opened", opened)
        if step.on is None:
            if step.do == "leave":
                return Receipt(did="left", note=step.reason)
            return self._opened(action, step)
        if step.do != "leave":
            self._answered(action, step, step.on, done)
        return _receipt(_DID[step.do], step.on, note=step.reason)

    def _opened(self, action: Action, step: TicketStep) -> Receipt:
        """Create the ticket for a notification. The ticket of a test message is closed again at once."""
        found = self.tracker.open(self._draft(action, step))
        if action.occasion == "test":
            self.tracker.close(found.reference)
        return Receipt(did="opened", reference=found.reference, url=found.url, note=found.note)

    def _answered(self, action: Action, step: TicketStep, on: Shown, done: list[str]) -> None:
        """Comment on a ticket, and then reopen or close it. Sending again completes an interrupted update."""
        if not self._is_told(action, on):
            self.tracker.say(on.reference, answer(action, step))
            done.append("commented")
        if step.do == "reopen":
            self.tracker.reopen(on.reference)
        if step.do == "close" or action.occasion == "test":
            self.tracker.close(on.reference)

    def _close_doubles(self, action: Action, kept: Shown, doubles: Iterable[Shown], done: list[str]) -> None:
        """Close each duplicate ticket with a comment that links to ``kept``. Completed changes are appended to ``done``."""
        for double in doubles:
            if not self._is_told(action, double):
                self.tracker.say(double.reference, farewell(action, kept))
                done.append("commented")
            self.tracker.close_double(double.reference, kept=kept)
            done.append("closed")

    def _shown(self, action: Action, thread: Sequence[Delivery]) -> list[Shown]:
        """Return all tickets of a notification's failure: those that the tracker lists, and the one in our records."""
        found = {ticket.reference: ticket for ticket in self.tracker.marked(ticket_key(action))}
        recorded = _recorded(thread)
        ticket = self.tracker.fetch(recorded.reference) if recorded is not None else None
        if recorded is not None and ticket is not None and _place(recorded.url) in ("", _place(ticket.url)):
            found[ticket.reference] = ticket
        return list(found.values())

    def _is_told(self, action: Action, on: Shown) -> bool:
        """Return whether the ticket already has the comment for this notification."""
        key = delivery_key(action)
        return any(marks_delivery(text, key) for text in self.tracker.comments(on.reference, since=action.at - _MARGIN_NS))

    def _draft(self, action: Action, step: TicketStep) -> TicketDraft:
        """Build the title, description, labels and assignee of a new ticket for a notification."""
        ticket = action.ticket
        name = (ticket.owner if ticket else "") or next(iter(action.message.mention), "")
        owner = next((owner for owner in self.owners if same_name(owner.name, name)), None)
        owned = self.tracker.owned(owner) if owner else Owned(name=name)
        return TicketDraft(
            title=title_of(action.message),
            blocks=opening(action, step, owned),
            key=ticket_key(action),
            labels=ticket.labels if ticket else (),
            assignee=owned.assignee,
        )


def _wish(action: Action) -> Ticket | None:
    """Return a notification's issue tracker data, or None. A test message counts as a failure."""
    if action.ticket is None and action.occasion == "test":
        return Ticket(wish="failing", failed_at=action.at)
    return action.ticket


def _recorded(thread: Sequence[Delivery]) -> Receipt | None:
    """Return the thread's newest receipt that names a ticket, or None."""
    named = [earlier.receipt for earlier in thread if earlier.receipt is not None and earlier.receipt.reference]
    return named[-1] if named else None


def _place(url: str) -> str:
    """Return the repository or site part of a ticket's URL.

    The channel may since have moved to another one, where the same number is a different ticket.
    """
    return url.rpartition("/")[0]


def _opened_by(action: Action, shown: Iterable[Shown]) -> Shown | None:
    """Return the oldest ticket whose description this notification wrote, or None."""
    key = delivery_key(action)
    return min((one for one in shown if marks_delivery(one.said, key)), key=lambda one: one.order, default=None)


def _after(done: list[str], outcome: Again | Unsure | Refused) -> Outcome:
    """Turn a retry into ``MaybeDelivered`` if some changes were already made, so that the tracker is checked first."""
    if done and isinstance(outcome, Again):
        return Unsure(why=f"{' and '.join(dict.fromkeys(done))}, then {outcome.why}")
    return outcome


def _receipt(did: str, on: Shown, *, note: str = "") -> Receipt:
    """Build the receipt for an operation on a ticket, such as "commented"."""
    return Receipt(did=did, reference=on.reference, url=on.url, note=note)
