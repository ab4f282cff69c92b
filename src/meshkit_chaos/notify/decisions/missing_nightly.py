"""The decision of which notifications to send when a scheduled nightly run is missing.

A run that never starts cannot report itself, so the policy's schedule is compared with the history. The first missing run is
reported at once, with mentions, and further ones in reminders. The next run that arrives is also reported.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import product

from meshkit_chaos.base.clock import format_utc_minute
from meshkit_chaos.base.formatting import format_list
from meshkit_chaos.gate.policy.model import Nightly
from meshkit_chaos.gate.policy.nightly import CLOCK_TOLERANCE, last_due_time, missing_clusters
from meshkit_chaos.history.model import HistoryReader, PastInvocation
from meshkit_chaos.notify.channels.settings import Channel
from meshkit_chaos.notify.decisions.causes import Cause
from meshkit_chaos.notify.decisions.threads import Thread, get_thread, group_threads
from meshkit_chaos.notify.messages.content import Message
from meshkit_chaos.notify.messages.nightly import build_nightly_missing_message, build_nightly_resumed_message
from meshkit_chaos.notify.model import Delivery, NotifyAction, Occasion, Ticket
from meshkit_chaos.notify.routes.matching import RoutedEvent, explain_route
from meshkit_chaos.notify.routes.model import Routing


@dataclass(frozen=True, slots=True, kw_only=True)
class _NightlyContext:
    """The inputs for deciding one channel's notifications about a nightly run that may be missing.

    ``at`` (when the run was scheduled) and ``now`` are wall-clock ns. ``silent``: the clusters that did not report.
    """

    routing: Routing
    channel: Channel
    nightly: Nightly
    thread: Thread
    cause: Cause
    at: int
    now: int
    silent: tuple[str, ...]

    @property
    def reason(self) -> str:
        """The reason why a missing nightly run is routed to this channel, or "" if no route matches."""
        subjects = ({}, *({"branch": name} for name in self.nightly.branches))
        events = (RoutedEvent(occasion="nightly-missing", subject=one | self.nightly.subject) for one in subjects)
        return next(filter(None, (explain_route(self.routing, self.channel, topic) for topic in events)), "")


def describe_nightly_status(nightly: Nightly, *, history: HistoryReader, deliveries: Sequence[Delivery], now: int) -> str:
    """Return a sentence that states whether the last scheduled nightly run is missing, and when that was reported."""
    scheduled_at = last_due_time(nightly, now=now)
    arrived = _find_arrived(nightly, scheduled_at, history, now=now) if scheduled_at is not None else []
    silent = missing_clusters(nightly, arrived)
    if scheduled_at is None or (arrived and not silent):
        return "no nightly run is missing"
    where = f" in {format_list(silent)}" if silent else ""
    reports = [one.action for one in deliveries if one.action.causes == (_missing_cause(nightly, partial=bool(silent)),)]
    reported_at = max((one.at for one in reports if one.occasion == "nightly-missing"), default=None)
    ended = max((one.at for one in reports if one.occasion == "recovered"), default=0)
    if reported_at is None or reported_at < ended:
        return f"the nightly run of {format_utc_minute(scheduled_at)} is missing{where}"
    return (
        f"the nightly run of {format_utc_minute(scheduled_at)} is still missing{where}, first reported on "
        f"{format_utc_minute(reported_at)}"
    )


def decide_nightly(
    nightly: Nightly, *, history: HistoryReader, deliveries: Sequence[Delivery], routing: Routing, now: int
) -> tuple[NotifyAction, ...]:
    """Return new notifications that the last scheduled nightly run is missing, or is reporting again.

    See ``decide_notifications`` for the arguments.
    """
    scheduled_at = last_due_time(nightly, now=now)
    if scheduled_at is None:
        return ()
    known = {one.action.key for one in deliveries}
    arrived = _find_arrived(nightly, scheduled_at, history, now=now)
    found: list[NotifyAction] = []
    for channel, partial in product(routing.channels, (False, True) if arrived else (False,)):
        cause, silent = _missing_cause(nightly, partial=partial), missing_clusters(nightly, arrived) if partial else ()
        thread = get_thread(cause.key, group_threads(deliveries, channel.id))
        context = _NightlyContext(
            routing=routing,
            channel=channel,
            nightly=nightly,
            thread=thread,
            cause=cause,
            at=scheduled_at,
            now=now,
            silent=silent,
        )
        found += _decide_resumed(context, arrived) if arrived and not silent else _decide_missing(context, history)
    return tuple(one for one in found if one.key not in known)


def _find_arrived(nightly: Nightly, scheduled_at: int, history: HistoryReader, *, now: int) -> list[PastInvocation]:
    """Return the nightly invocations in the history that started between about the scheduled time and now."""
    return [
        one
        for one in history.invocations(since=scheduled_at - CLOCK_TOLERANCE.ns, before=now + 1)
        if nightly.counts(one.subject)
    ]


def _missing_cause(nightly: Nightly, *, partial: bool) -> Cause:
    """Return the failure signature (cause) under which a missing nightly run is reported.

    ``partial`` means that only some clusters are missing. That case has its own signature and notification thread, so that a
    completely missing run is still reported at once.
    """
    pairs = " ".join(f"{key}={value}" for key, value in sorted(nightly.subject.items()))
    return Cause(
        kind="nightly-missing",
        shared=f"{nightly.cron} {nightly.timezone} {pairs}".rstrip() + (" in some clusters" if partial else ""),
    )


def _decide_missing(context: _NightlyContext, history: HistoryReader) -> Iterator[NotifyAction]:
    """Yield the notification or reminder that the nightly run is missing, unless this run was already reported.

    A reminder is never queued in advance, because only the next ``notify watch`` could withdraw it when the runs resume.
    """
    thread = context.thread
    if thread.failed_at == context.at:
        return
    newest = next((one for one in history.invocations(before=context.at) if context.nightly.counts(one.subject)), None)
    resumed_since = not context.silent and newest is not None and newest.at > thread.failed_at
    is_reminder = thread.open and not resumed_since
    if is_reminder and thread.next_due(context.routing.rules.digest_every) > context.now:
        return
    message = build_nightly_missing_message(
        context.routing, context.cause, context.nightly, expected=context.at, newest=newest, silent=context.silent
    )
    why = f"the nightly run of {format_utc_minute(context.at)} did not report within {context.nightly.grace}"
    ticket = Ticket(wish="failing", failed_at=context.at)
    occasion: Occasion = "still-failing" if is_reminder else "nightly-missing"
    yield from _build_routed_action(context, occasion, message=message, why=why, ticket=ticket)


def _decide_resumed(context: _NightlyContext, arrived: Sequence[PastInvocation]) -> Iterator[NotifyAction]:
    """Yield the notification that the nightly run is reporting again, if it had been reported as missing."""
    if not context.thread.open:
        return
    newest = max(arrived, key=lambda one: one.at)
    message = build_nightly_resumed_message(context.routing, context.cause, newest, reported_at=context.thread.now[0].action.at)
    why = "the nightly run is reporting again"
    ticket = Ticket(wish="clean", failed_at=context.thread.failed_at, clean=context.routing.rules.close_after, resolution=why)
    yield from _build_routed_action(context, "recovered", message=message, why=why, ticket=ticket)


def _build_routed_action(
    context: _NightlyContext, occasion: Occasion, *, message: Message, why: str, ticket: Ticket
) -> Iterator[NotifyAction]:
    """Yield a notification in the thread about the missing nightly run, if a route sends it to this channel."""
    begins = occasion == "nightly-missing"
    episode, turn = (context.thread.episode + 1, 0) if begins else (context.thread.episode, context.thread.turn)
    if not context.reason:
        return
    yield NotifyAction(
        key=f"{context.channel.id}/{context.cause.key}/{episode}/{turn}/{occasion}",
        channel=context.channel.id,
        thread=context.cause.key,
        occasion=occasion,
        message=message,
        reason=f"{why}; {context.reason}",
        at=context.now,
        loud=begins,
        replaces=tuple(one.key for one in context.thread.waiting),
        ticket=ticket,
        causes=(context.cause,),
        episode=episode,
        turn=turn,
    )
