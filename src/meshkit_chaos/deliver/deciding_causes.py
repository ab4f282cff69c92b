"""The decision of which notifications to send about failure causes: first failure, change, reminder and recovery.

A thread starts with an urgent message at the first failure, or at the n-th consecutive result that proves nothing. While the
failure continues, one reminder waits in the outbox and is replaced by the next, so that users get at most one in
``digest_every``. The thread ends after ``close_after`` consecutive passes. Until then, a single pass appears only in the
summary.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import chain, count

from meshkit_chaos.deliver.action import Action, Occasion, Ticket, Wish
from meshkit_chaos.deliver.branches import SHARED, is_default, is_on, place_of
from meshkit_chaos.deliver.cause import UNPROVEN, Cause, digest
from meshkit_chaos.deliver.cause_history import CauseHistory, Occurrence, clean, clean_row, merged, passes_before, shows
from meshkit_chaos.deliver.channels.channel import Channel
from meshkit_chaos.deliver.clusters import others_are_clean
from meshkit_chaos.deliver.message import Message
from meshkit_chaos.deliver.message_parts import owners
from meshkit_chaos.deliver.messages_causes import (
    CauseDetails,
    RecoveryDetails,
    changed,
    clean_so_far,
    first_failure,
    named,
    recovered,
    still_failing,
)
from meshkit_chaos.deliver.routing import Topic, reason
from meshkit_chaos.deliver.settings import Routing
from meshkit_chaos.deliver.storms import Storm, belongs, rolled_up
from meshkit_chaos.deliver.threads import Thread
from meshkit_chaos.history.clusters import cluster_of
from meshkit_chaos.history.model import HistoryReader, PastScenario


@dataclass(frozen=True, kw_only=True)
class ChannelView:
    """The inputs for deciding one channel's notifications about one invocation.

    ``threads``: the channel's earlier notifications. ``now``: wall-clock ns.
    """

    routing: Routing
    channel: Channel
    threads: dict[str, Thread]
    history: HistoryReader
    around: CauseHistory
    occurrences: tuple[Occurrence, ...]
    now: int

    @property
    def invocation(self) -> str:
        """The id of the invocation that notifications are being decided for."""
        return self.around.invocation.invocation

    @property
    def tracker(self) -> bool:
        """Whether the channel is an issue tracker."""
        return self.channel.keeps_tickets

    @property
    def branch(self) -> str:
        """The branch under which this invocation's failures are reported."""
        return self.around.branch

    @cached_property
    def own(self) -> dict[str, Thread]:
        """The failure threads of this invocation's branch, by key."""
        return self.on(self.branch)

    @cached_property
    def of_causes(self) -> dict[str, Thread]:
        """The threads whose last notification reports a cause. This excludes the many nightly summaries."""
        return {key: one for key, one in self.threads.items() if one.deliveries[-1].action.causes}

    def on(self, branch: str) -> dict[str, Thread]:
        """Return the failure threads of a branch, by key."""
        nightly, kept = self.around.nightly, self.around.kept
        return {key: one for key, one in self.of_causes.items() if is_on(one, branch, nightly=nightly, kept=kept)}

    def thread_of(self, cause: Cause) -> Thread:
        """Return the thread of a failure cause on this branch, or a new empty thread with an unused key.

        Threads are matched by their cause, because a thread's key may predate a rename of the scenario.
        """
        found = next((one for _, one in sorted(self.own.items()) if one.causes[:1] == (cause,)), None)
        usual = [cause.key] if is_default(self.branch, self.around.nightly) else []
        keys = chain(usual, (cause.key_on(self.branch, again) for again in count()))
        return found or Thread(next(key for key in keys if key not in self.threads), ())

    @cached_property
    def shown(self) -> frozenset[Cause]:
        """The failure causes that occur in this invocation."""
        return frozenset(one.cause for one in self.occurrences)

    @cached_property
    def known(self) -> frozenset[Cause]:
        """The causes that were already reported for this invocation, whether or not the messages were delivered."""
        actions = (one.action for thread in self.threads.values() for one in thread.deliveries)
        return frozenset(cause for one in actions if self.invocation in one.invocations for cause in one.causes)

    def reason(self, occasion: Occasion, occurrences: Sequence[Occurrence], *, branch: str = "") -> str:
        """Return why an event is routed to this channel, or "" if it is not. A tracker gets all updates of its tickets.

        ``branch``: the branch that the event is about, if it is not the invocation's.
        """
        about = Topic(
            occasion=occasion,
            scenarios=tuple({one.result.scenario: one.result for one in occurrences}.values()),
            environment_class=occurrences[0].result.environment_class,
            subject=self.around.invocation.subject | ({"branch": branch} if branch else {}),
        )
        found = reason(self.routing, self.channel, about)
        if not found and self.tracker and occasion in ("still-failing", "changed", "recovered"):
            return "the failure has a ticket in this tracker"
        return found


def decide_causes(view: ChannelView) -> Iterator[Action]:
    """Yield all notifications for one channel about new, ongoing, changed and recovered failures in an invocation."""
    going_on, joining, fresh = _assigned(view)
    for key in sorted({*going_on, *joining}):
        thread = view.threads[key]
        if joining.get(key):
            yield from _changed(view, thread, joining[key])
        else:
            yield from _still(view, thread, going_on[key])
    routed = [occurrence for occurrence in fresh if view.reason("first-failure", [occurrence])]
    sizes = Counter(one.environment_class for one in view.around.results)
    storms, alone = rolled_up(routed, storm_at=view.routing.rules.storm_at, scenarios=sizes)
    for storm in (*storms, *(Storm(one.cause, (one,)) for one in alone)):
        yield from _begun(view, storm)
    for key in sorted((view.own | view.on(SHARED)).keys() - going_on.keys() - joining.keys()):
        yield from _not_seen(view, view.threads[key])


def _assigned(view: ChannelView) -> tuple[dict[str, list[Occurrence]], dict[str, list[Occurrence]], list[Occurrence]]:
    """Split an invocation's failures into those that a thread already reports, those that join one, and new ones.

    The first two groups are keyed by thread. On a branch that is reported together with others, a cause is not new if any
    branch has an open thread about it. A tag is a release, so its failure is always reported.
    """
    going_on: dict[str, list[Occurrence]] = {}
    joining: dict[str, list[Occurrence]] = {}
    fresh: list[Occurrence] = []
    threads = [thread for _, thread in sorted(view.own.items()) if thread.open and thread.members]
    shared = view.branch == SHARED and "tag" not in view.around.invocation.subject
    elsewhere = [one for one in view.threads.values() if one.open] if shared else []
    for occurrence in view.occurrences:
        holder = next((thread for thread in threads if thread.holds(occurrence.cause)), None)
        if holder is not None and holder.shared is None and _first_of_tag(view, occurrence):
            fresh.append(occurrence)
        elif holder is not None and _is_back(view, holder, occurrence):
            joining.setdefault(holder.key, []).append(occurrence)
        elif holder is not None:
            going_on.setdefault(holder.key, []).append(occurrence)
        elif any(thread.holds(occurrence.cause) for thread in elsewhere):
            continue
        elif occurrence.cause not in view.known and not occurrence.quiet(view.routing.rules.unproven_after):
            other = next((thread for thread in threads if _moved(view, thread, occurrence) or _joins(thread, occurrence)), None)
            if other is None:
                fresh.append(occurrence)
            else:
                joining.setdefault(other.key, []).append(occurrence)
    return going_on, joining, fresh


def _first_of_tag(view: ChannelView, occurrence: Occurrence) -> bool:
    """Return whether this is the first time that the tested git tag misses this objective."""
    tag = view.around.invocation.subject.get("tag")
    if view.branch != SHARED or not tag or occurrence.cause.kind in UNPROVEN or occurrence.cause in view.known:
        return False
    earlier = (one for one in view.around.of(occurrence.cause, line=False) if one.at < occurrence.result.at)
    return not any(one.subject.get("tag") == tag and shows(one, occurrence.cause) for one in earlier)


def _is_back(view: ChannelView, thread: Thread, occurrence: Occurrence) -> bool:
    """Return whether a cause had recovered and is back, while another cause kept its thread open.

    The other cause may belong to a deleted scenario, for example.
    """
    if len(thread.members) < 2 or view.branch == SHARED or cluster_of(occurrence.result) or occurrence.cause in view.known:
        return False
    news = occurrence.result.at > thread.failed_at and occurrence.cause.kind not in UNPROVEN
    return news and passes_before(view.around, occurrence) >= view.routing.rules.close_after


def _moved(view: ChannelView, thread: Thread, occurrence: Occurrence) -> bool:
    """Return whether the scenario now fails in a different way, and the thread's causes no longer occur.

    A result that proves nothing cannot show that.
    """
    if occurrence.cause.kind in UNPROVEN:
        return False
    same = (occurrence.cause.scenario, occurrence.cause.environment_class) in thread.scopes
    newer = occurrence.result.at > thread.failed_at
    return same and newer and thread.shared is None and view.shown.isdisjoint(thread.members)


def _joins(thread: Thread, occurrence: Occurrence) -> bool:
    """Return whether a failure belongs to the storm (group of related failures) that a thread reports."""
    return thread.shared is not None and belongs(occurrence, thread.shared)


def _begun(view: ChannelView, storm: Storm) -> Iterator[Action]:
    """Yield the first notification about a new failure or group of failures, unless it is already reported."""
    why = view.reason("first-failure", storm.occurrences)
    thread = view.thread_of(storm.cause)
    of_new_tag = not storm.cause.storm and _first_of_tag(view, storm.occurrences[0])
    if (thread.open and not of_new_tag) or thread.covers(view.invocation):
        return
    reopened = _reopened(view, thread)
    message = first_failure(_details(view, thread, storm.cause, storm.occurrences), reopened=reopened)
    causes = tuple(dict.fromkeys((storm.cause, *(one.cause for one in storm.occurrences))))
    yield _action(
        view,
        thread=thread.key,
        occasion="first-failure",
        message=message,
        reason=f"{named(storm.cause, causes)}: first failure; {why}",
        causes=causes,
        episode=thread.episode + 1,
        loud=True,
        replaces=tuple(one.key for one in thread.waiting),
        ticket=_ticket(storm.occurrences, "failing", flapping=_flaps(view, reopened)),
    )


def _reopened(view: ChannelView, thread: Thread) -> int:
    """Return how often in a row the failure has returned soon after it was resolved, counting a return now."""
    last = thread.last
    if last is None or last.occasion != "recovered":
        return 0
    within = view.routing.rules.reopen_within
    return thread.reopened(within) + 1 if view.now - last.at <= within.ns else 0


def _flaps(view: ChannelView, reopened: int) -> bool:
    """Return whether a failure has returned so often that its ticket is no longer closed automatically."""
    return reopened >= view.routing.rules.flapping_after


def _changed(view: ChannelView, thread: Thread, occurrences: Sequence[Occurrence]) -> Iterator[Action]:
    """Yield the notification that an open thread's failure has changed or gained further causes."""
    why = view.reason("changed", occurrences)
    if not why:
        return
    details = _details(view, thread, thread.causes[0], occurrences)
    names = tuple(dict.fromkeys(one.cause for one in occurrences))
    yield _action(
        view,
        thread=thread.key,
        occasion="changed",
        message=changed(details, before=thread.members),
        reason=f"{named(names[0], names)}: the failure changed; {why}",
        causes=(thread.causes[0], *names),
        episode=thread.episode,
        turn=thread.turn,
        replaces=tuple(one.key for one in thread.waiting),
        ticket=_ticket(occurrences, "changed", flapping=_flaps(view, thread.reopened(view.routing.rules.reopen_within))),
        loud=any(map(thread.holds, names)),
        part=digest(names),
    )


def _still(view: ChannelView, thread: Thread, occurrences: Sequence[Occurrence]) -> Iterator[Action]:
    """Yield a reminder that a failure continues, scheduled for the next time that a reminder is due."""
    why = view.reason("still-failing", occurrences)
    news = any(one.result.at > thread.failed_at for one in occurrences)
    if not why or not news or thread.covers(view.invocation):
        return
    begun = thread.now[0].action
    first = begun.ticket.failed_at if begun.ticket else begun.at
    seen_again = view.tracker and thread.turn == 1
    at_once = seen_again or view.channel.forgets
    due = 0 if at_once else thread.next_due(view.routing.rules.digest_every)
    rule = "seen a second time" if seen_again else f"a reminder at most every {view.routing.rules.digest_every}"
    yield _action(
        view,
        thread=thread.key,
        occasion="still-failing",
        message=still_failing(
            _details(view, thread, thread.causes[0], occurrences, thread.members), begun=begun.at, first=first
        ),
        reason=f"{named(thread.causes[0], thread.members)}: still failing; {rule}; {why}",
        causes=(thread.causes[0], *(one.cause for one in occurrences)),
        episode=thread.episode,
        turn=thread.turn,
        not_before=due if due > view.now else 0,
        replaces=tuple(one.key for one in thread.waiting),
        ticket=_ticket(occurrences, "failing", flapping=_flaps(view, thread.reopened(view.routing.rules.reopen_within))),
    )


def _not_seen(view: ChannelView, thread: Thread) -> Iterator[Action]:
    """Yield the notification for an open thread whose causes did not occur in this invocation.

    After enough consecutive passes, it reports the recovery. Before that, it replaces an outdated reminder that is waiting.
    """
    members = thread.members
    if not thread.open or not any(_is_evidence(one, thread) for one in view.around.results):
        return
    branch = SHARED if thread.key not in view.own else view.branch
    row = clean_row(view.around, members, branch)
    needed = view.routing.rules.close_after
    over = row >= needed
    if not row or (not over and (not thread.waiting or thread.covers(view.invocation))):
        return
    if not others_are_clean(view.history, view.around, members, branch=branch, row=min(row, needed)):
        return
    every = merged(*(view.around.evidence(one, branch) for one in members))
    of: dict[str, list[Cause]] = {}
    for member in members:
        of.setdefault(member.scenario, []).append(member)
    good = [one for one in every if any(clean(one, member) for member in of.get(one.scenario, ()))]
    occasion: Occasion = "recovered" if over else "still-failing"
    passes = [Occurrence(members[0], one) for one in good]
    why = view.reason(occasion, passes) or view.reason(occasion, passes, branch=thread.said_branch)
    if not why:
        return
    flapping = _flaps(view, thread.reopened(view.routing.rules.reopen_within))
    details = RecoveryDetails(
        routing=view.routing,
        cause=thread.causes[0],
        key=thread.key,
        members=members,
        row=tuple(good[: row * len({one.scenario for one in members})]),
        failed=tuple(one for one in every if any(shows(one, member) for member in of.get(one.scenario, ()))),
        place=place_of(branch, view.around.nightly),
        clean=row,
        begun=thread.now[0].action.at,
        flapping=flapping,
    )
    yield _action(
        view,
        thread=thread.key,
        occasion=occasion,
        message=recovered(details) if over else clean_so_far(details, needed=needed),
        reason=f"{named(thread.causes[0], members)}: {row} of the {needed} consecutive passes needed; {why}",
        causes=thread.causes,
        episode=thread.episode,
        turn=thread.turn,
        not_before=0 if over else thread.next_due(view.routing.rules.digest_every),
        replaces=tuple(one.key for one in thread.waiting),
        ticket=Ticket(
            wish="clean", failed_at=thread.failed_at, clean=row, flapping=flapping, owner=next(iter(owners(good)), "")
        ),
        branch=branch,
    )


def _is_evidence(result: PastScenario, thread: Thread) -> bool:
    """Return whether a result is clean of one of the thread's causes, and newer than the last reported failure."""
    members = thread.scopes.get((result.scenario, result.environment_class), ())
    return result.at > thread.failed_at and any(clean(result, one) for one in members)


def _details(
    view: ChannelView, thread: Thread, cause: Cause, occurrences: Sequence[Occurrence], members: tuple[Cause, ...] = ()
) -> CauseDetails:
    """Collect the data from which a message about a failure cause is built."""
    return CauseDetails(
        routing=view.routing, around=view.around, cause=cause, key=thread.key, occurrences=tuple(occurrences), members=members
    )


def _ticket(occurrences: Sequence[Occurrence], wish: Wish, *, flapping: bool) -> Ticket:
    """Build the issue tracker data for these failures: last failure time, owner and severity labels."""
    results = [one.result for one in occurrences]
    severities = sorted({f"severity-{one.severity}" for one in results})
    return Ticket(
        wish=wish,
        failed_at=max(one.at for one in results),
        flapping=flapping,
        owner=next(iter(owners(results)), ""),
        labels=tuple(severities),
    )


def _action(
    view: ChannelView,
    *,
    thread: str,
    occasion: Occasion,
    message: Message,
    reason: str,
    causes: tuple[Cause, ...],
    ticket: Ticket | None,
    episode: int,
    turn: int = 0,
    loud: bool = False,
    not_before: int = 0,
    replaces: tuple[str, ...] = (),
    part: str = "",
    branch: str | None = None,
) -> Action:
    """Build a notification for a failure thread, with a key derived from its channel, thread, episode and turn."""
    ordinal = str(turn) + (f".{part}" if part else "")
    return Action(
        key=f"{view.channel.id}/{thread}/{episode}/{ordinal}/{occasion}",
        channel=view.channel.id,
        thread=thread,
        occasion=occasion,
        message=message,
        reason=reason,
        at=view.now,
        loud=loud,
        not_before=not_before,
        replaces=replaces,
        invocations=(view.invocation,),
        ticket=ticket,
        causes=causes,
        episode=episode,
        turn=turn,
        branch=view.branch if branch is None else branch,
    )
