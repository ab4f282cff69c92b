"""The decision of which notifications to send when a scheduled nightly run is missing.

A run that never starts cannot report itself, so the policy's schedule is compared with the history. The first missing run is
reported at once, with mentions, and further ones in reminders. The next run that arrives is also reported.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import product

from meshkit_chaos.clock import minute
from meshkit_chaos.deliver.action import Action, Delivery, Occasion, Ticket
from meshkit_chaos.deliver.cause import Cause
from meshkit_chaos.deliver.channels.channel import Channel
from meshkit_chaos.deliver.message import Message
from meshkit_chaos.deliver.messages_nights import nightly_came, nightly_missing
from meshkit_chaos.deliver.routing import Topic, reason
from meshkit_chaos.deliver.settings import Routing
from meshkit_chaos.deliver.threads import Thread, opened, threads
from meshkit_chaos.gate.evidence import SLACK
from meshkit_chaos.gate.policy import Nightly
from meshkit_chaos.gate.schedule import expected, silent_clusters
from meshkit_chaos.history.model import HistoryReader, PastInvocation
from meshkit_chaos.judge.phrases import listed


@dataclass(frozen=True, slots=True, kw_only=True)
class _NightlyView:
    """The inputs for deciding one channel's notifications about the nightly run that was scheduled for ``at``.

    ``at`` and ``now`` are wall-clock ns. ``silent``: the clusters that did not report.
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
        topics = (Topic(occasion="nightly-missing", subject=one | self.nightly.subject) for one in subjects)
        return next(filter(None, (reason(self.routing, self.channel, topic) for topic in topics)), "")


def nightly_standing(nightly: Nightly, *, history: HistoryReader, deliveries: Sequence[Delivery], now: int) -> str:
    """Return a sentence that states whether the last scheduled nightly run is missing, and when that was reported."""
    at = expected(nightly, now=now)
    came = _arrived(nightly, at, history, now=now) if at is not None else []
    silent = silent_clusters(nightly, came)
    if at is None or (came and not silent):
        return "no nightly run is missing"
    where = f" in {listed(silent)}" if silent else ""
    mine = [one.action for one in deliveries if one.action.causes == (_cause(nightly, in_part=bool(silent)),)]
    begun = max((one.at for one in mine if one.occasion == "nightly-missing"), default=None)
    ended = max((one.at for one in mine if one.occasion == "recovered"), default=0)
    if begun is None or begun < ended:
        return f"the nightly run of {minute(at)} is missing{where}"
    return f"the nightly run of {minute(at)} is still missing{where}, first reported on {minute(begun)}"


def decide_nightly(
    nightly: Nightly, *, history: HistoryReader, deliveries: Sequence[Delivery], routing: Routing, now: int
) -> tuple[Action, ...]:
    """Return new notifications that the last scheduled nightly run is missing, or is reporting again.

    See ``decide_notifications`` for the arguments.
    """
    at = expected(nightly, now=now)
    if at is None:
        return ()
    known = {one.action.key for one in deliveries}
    came = _arrived(nightly, at, history, now=now)
    found: list[Action] = []
    for channel, in_part in product(routing.channels, (False, True) if came else (False,)):
        cause, silent = _cause(nightly, in_part=in_part), silent_clusters(nightly, came) if in_part else ()
        thread = opened(cause.key, threads(deliveries, channel.id))
        view = _NightlyView(
            routing=routing, channel=channel, nightly=nightly, thread=thread, cause=cause, at=at, now=now, silent=silent
        )
        found += _came(view, came) if came and not silent else _missing(view, history)
    return tuple(one for one in found if one.key not in known)


def _arrived(nightly: Nightly, at: int, history: HistoryReader, *, now: int) -> list[PastInvocation]:
    """Return the nightly invocations in the history that started between about the scheduled time and now."""
    return [one for one in history.invocations(since=at - SLACK.ns, before=now + 1) if nightly.counts(one.subject)]


def _cause(nightly: Nightly, *, in_part: bool) -> Cause:
    """Return the failure cause for a missing nightly run. ``partial`` means that only some clusters are missing.

    Missing clusters have their own thread, so that a completely missing run is still reported at once.
    """
    pairs = " ".join(f"{key}={value}" for key, value in sorted(nightly.subject.items()))
    return Cause(
        kind="nightly-missing",
        shared=f"{nightly.cron} {nightly.timezone} {pairs}".rstrip() + (" in some clusters" if in_part else ""),
    )


def _missing(view: _NightlyView, history: HistoryReader) -> Iterator[Action]:
    """Yield the notification or reminder that the nightly run is missing, unless this run was already reported."""
    if view.thread.failed_at == view.at:
        return
    again = view.thread.open
    due = view.thread.next_due(view.routing.rules.digest_every) if again else 0
    newest = next((one for one in history.invocations(before=view.at) if view.nightly.counts(one.subject)), None)
    message = nightly_missing(view.routing, view.cause, view.nightly, expected=view.at, newest=newest, silent=view.silent)
    why = f"the nightly run of {minute(view.at)} did not report within {view.nightly.grace}"
    ticket = Ticket(wish="failing", failed_at=view.at)
    occasion: Occasion = "still-failing" if again else "nightly-missing"
    yield from _action(view, occasion, message=message, why=why, ticket=ticket, not_before=due if due > view.now else 0)


def _came(view: _NightlyView, came: Sequence[PastInvocation]) -> Iterator[Action]:
    """Yield the notification that the nightly run is reporting again, if it had been reported as missing."""
    if not view.thread.open:
        return
    newest = max(came, key=lambda one: one.at)
    message = nightly_came(view.routing, view.cause, newest, begun=view.thread.now[0].action.at)
    ticket = Ticket(wish="clean", failed_at=view.thread.failed_at, clean=view.routing.rules.close_after)
    yield from _action(view, "recovered", message=message, why="the nightly run is reporting again", ticket=ticket)


def _action(
    view: _NightlyView, occasion: Occasion, *, message: Message, why: str, ticket: Ticket, not_before: int = 0
) -> Iterator[Action]:
    """Yield a notification in the thread about the missing nightly run, if a route sends it to this channel."""
    begins = occasion == "nightly-missing"
    episode, turn = (view.thread.episode + 1, 0) if begins else (view.thread.episode, view.thread.turn)
    if not view.reason:
        return
    yield Action(
        key=f"{view.channel.id}/{view.cause.key}/{episode}/{turn}/{occasion}",
        channel=view.channel.id,
        thread=view.cause.key,
        occasion=occasion,
        message=message,
        reason=f"{why}; {view.reason}",
        at=view.now,
        loud=begins,
        not_before=not_before,
        replaces=() if begins else tuple(one.key for one in view.thread.waiting),
        ticket=ticket,
        causes=(view.cause,),
        episode=episode,
        turn=turn,
    )
