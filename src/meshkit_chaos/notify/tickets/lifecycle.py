"""The rules that choose the next step for a failure's ticket: open, comment, reopen, close or leave it.

Each failure cause has one ticket. The rules never open a second ticket beside an open one, reopen one that a user closed as
"won't fix", or close one before enough clean results. A step never changes what users wrote, chose or assigned.
"""

from collections.abc import Sequence
from typing import Literal

from msgspec import Struct

from meshkit_chaos.base.clock import format_utc_minute
from meshkit_chaos.notify.model import Ticket
from meshkit_chaos.notify.routes.settings import NotifyRules

TicketOperation = Literal["open", "comment", "reopen", "close", "leave"]
OVERRIDE_NOTE: str = "the gate stays closed unless an override accepts the failure"


class TrackerTicket(Struct, frozen=True, kw_only=True):
    """A ticket as the issue tracker currently shows it.

    ``order`` increases with creation time, and times are wall-clock ns. ``refused``: it was closed as "won't fix", "not
    planned" or similar. ``duplicate``: it was closed as a duplicate. ``marked``: it carries the key by which we recognise our
    own tickets. ``description``: its description. ``author``: the account that opened it.
    """

    reference: str
    order: int
    open: bool
    url: str = ""
    closed_at: int | None = None
    refused: bool = False
    duplicate: bool = False
    marked: bool = True
    description: str = ""
    author: str = ""


class TicketStep(Struct, frozen=True, kw_only=True):
    """The next operation on a failure's ticket, with the reason.

    ``on``: the ticket to operate on; None if one is opened or there is none. ``doubles``: our tickets to close as duplicates of
    ``on``. ``earlier``: the closed ticket that a new one should refer to.
    """

    do: TicketOperation
    reason: str
    on: TrackerTicket | None = None
    doubles: tuple[TrackerTicket, ...] = ()
    earlier: TrackerTicket | None = None


def format_passes(count: int) -> str:
    """Return "1 pass", or a number of consecutive passes."""
    return "1 pass" if count == 1 else f"{count} consecutive passes"


def choose_ticket_step(failure: Ticket, tickets: Sequence[TrackerTicket], *, rules: NotifyRules) -> TicketStep:
    """Choose what to do with a failure's ticket. ``tickets``: all its tickets, open and closed, in any order."""
    open_tickets = sorted((ticket for ticket in tickets if ticket.open), key=lambda ticket: ticket.order)
    if open_tickets:
        kept, *others = open_tickets
        return _step_for_open_ticket(failure, kept, rules=rules, duplicates=_find_duplicates(kept, others))
    last = newest_closed(tickets)
    if failure.wish == "clean":
        return TicketStep(do="leave", on=last, reason="the ticket is already closed" if last else "the failure has no ticket")
    if last is None:
        return TicketStep(do="open", reason="the failure has no ticket")
    return _step_for_closed_ticket(failure, last, rules=rules)


def _find_duplicates(kept: TrackerTicket, others: Sequence[TrackerTicket]) -> tuple[TrackerTicket, ...]:
    """Return the tickets that duplicate ``kept`` and that we opened too: they carry our key and have the same author."""
    return tuple(other for other in others if other.marked and other.author == kept.author)


def newest_closed(tickets: Sequence[TrackerTicket]) -> TrackerTicket | None:
    """Return the ticket that was closed last. A duplicate counts only if there is no other closed ticket."""
    closed = [ticket for ticket in tickets if not ticket.open]
    proper = [ticket for ticket in closed if not ticket.duplicate] or closed
    return max(proper, key=lambda ticket: (ticket.closed_at or 0, ticket.order), default=None)


def _step_for_open_ticket(
    failure: Ticket, kept: TrackerTicket, *, rules: NotifyRules, duplicates: tuple[TrackerTicket, ...]
) -> TicketStep:
    """Choose whether to comment on, close or leave the open ticket of a failure."""
    if failure.wish != "clean":
        why = "the failure changed" if failure.wish == "changed" else "the scenario still fails"
        return TicketStep(do="comment", on=kept, doubles=duplicates, reason=why)
    if failure.clean < rules.close_after:
        why = f"{failure.clean} of the {format_passes(rules.close_after)} needed to close the ticket"
        return TicketStep(do="leave", on=kept, doubles=duplicates, reason=why)
    if failure.flapping:
        why = f"{format_passes(failure.clean)}, but the failure has returned so often that you must close the ticket yourself"
        return TicketStep(do="comment", on=kept, doubles=duplicates, reason=why)
    why = failure.resolution or format_passes(failure.clean)
    return TicketStep(do="close", on=kept, doubles=duplicates, reason=why)


def _step_for_closed_ticket(failure: Ticket, last: TrackerTicket, *, rules: NotifyRules) -> TicketStep:
    """Choose whether to reopen a failure's closed ticket, leave it closed, or open a new one."""
    if last.refused or last.duplicate:
        how = 'as "won\'t fix"' if last.refused else "as a duplicate"
        return TicketStep(do="leave", on=last, reason=f"a user closed the ticket {how}, so it is not reopened: {OVERRIDE_NOTE}")
    if last.closed_at is None:
        return TicketStep(do="reopen", on=last, reason="the ticket was closed, but the scenario fails")
    if failure.failed_at <= last.closed_at:
        why = (
            f"the failure of {format_utc_minute(failure.failed_at)} happened before the ticket was closed at "
            f"{format_utc_minute(last.closed_at)}"
        )
        return TicketStep(do="leave", on=last, reason=why)
    if failure.failed_at - last.closed_at > rules.reopen_within.ns:
        why = f"the previous ticket was closed at {format_utc_minute(last.closed_at)}, more than {rules.reopen_within} ago"
        return TicketStep(do="open", earlier=last, reason=why)
    why = f"resolved at {format_utc_minute(last.closed_at)}, but failed again at {format_utc_minute(failure.failed_at)}"
    return TicketStep(do="reopen", on=last, reason=why)
