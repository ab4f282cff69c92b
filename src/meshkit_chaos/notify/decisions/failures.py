"""The decision of which notifications to send about recurring failures: first failure, change, reminder and recovery.

A thread starts with an urgent message at the first failure, or at the n-th consecutive result that is neither a pass nor a
fail. While the failure continues, one reminder waits in the outbox and is replaced by the next, so that users get at most one
in ``digest_every``. The thread ends after ``close_after`` consecutive passes. Until then, a single pass appears only in the
summary.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property, partial
from itertools import chain, count
from typing import Final

from msgspec import structs

from meshkit_chaos.history.model import HistoryReader, PastScenario
from meshkit_chaos.history.views.clusters import cluster_of
from meshkit_chaos.notify.channels.settings import Channel
from meshkit_chaos.notify.decisions.branches import (
    OTHER_BRANCHES,
    format_branch_suffix,
    is_default_branch,
    is_thread_on_branch,
)
from meshkit_chaos.notify.decisions.causes import UNPROVEN_KINDS, Cause, short_hash
from meshkit_chaos.notify.decisions.grouping import (
    Storm,
    are_other_clusters_clean,
    are_other_environments_clean,
    belongs_to_storm,
    find_cluster_failures,
    group_into_storms,
    have_all_clusters_reported,
    load_earliest_cluster,
)
from meshkit_chaos.notify.decisions.recurrence import (
    CauseHistory,
    Occurrence,
    clears_cause,
    count_clean_streak,
    count_passes_before,
    has_cause,
    load_active_causes,
    merge_results,
)
from meshkit_chaos.notify.decisions.threads import Thread
from meshkit_chaos.notify.messages.content import Message
from meshkit_chaos.notify.messages.failures import (
    CauseDetails,
    RecoveryDetails,
    build_changed_message,
    build_first_failure_message,
    build_passing_so_far_message,
    build_recovered_message,
    build_still_failing_message,
    format_cause_name,
)
from meshkit_chaos.notify.messages.parts import FreshClone, list_owners
from meshkit_chaos.notify.model import FailureStatus, NotifyAction, Occasion, Ticket
from meshkit_chaos.notify.routes.matching import RoutedEvent, explain_reply_route, explain_route
from meshkit_chaos.notify.routes.model import Routing
from meshkit_chaos.notify.tickets.lifecycle import format_passes
from meshkit_chaos.slo import Duration

CLUSTER_WAIT: Final = Duration.parse("1h")
"""How long the news that more clusters fail waits for the remaining clusters, so that their jobs share one message."""


@dataclass(frozen=True, kw_only=True)
class ChannelContext:
    """The inputs for deciding which notifications one channel gets about the results of one invocation.

    ``threads``: the channel's earlier notifications, grouped by topic. ``now``: wall-clock ns.
    """

    routing: Routing
    channel: Channel
    threads: dict[str, Thread]
    history: HistoryReader
    past: CauseHistory
    occurrences: tuple[Occurrence, ...]
    now: int
    clone: FreshClone

    @property
    def invocation(self) -> str:
        """The id of the invocation that notifications are being decided for."""
        return self.past.invocation.invocation

    @property
    def is_tracker(self) -> bool:
        """Whether the channel is an issue tracker."""
        return self.channel.keeps_tickets

    @property
    def branch(self) -> str:
        """The branch under which this invocation's failures are reported."""
        return self.past.branch

    @cached_property
    def branch_threads(self) -> dict[str, Thread]:
        """The channel's notification threads about failures on this invocation's git branch, by thread key."""
        return self.on(self.branch)

    @cached_property
    def cause_threads(self) -> dict[str, Thread]:
        """The channel's notification threads about failures, by thread key. This excludes the many nightly summaries."""
        return {key: one for key, one in self.threads.items() if one.deliveries[-1].action.causes}

    @cached_property
    def environment_threads(self) -> dict[str, Thread]:
        """The threads about failures in this invocation's environment, followed by those that environments share."""
        ordered = sorted(self.cause_threads.values(), key=lambda one: (not one.environments, one.key))
        return {one.key: one for one in ordered if self.past.jobs.is_in_scope(self.past.environment, one.environments)}

    def scope_for(self, key: str) -> tuple[str, ...]:
        """Return the environments to record in a thread's next notification. An open shared thread stays shared."""
        thread = self.threads.get(key)
        return () if thread and thread.open and not thread.environments else self.past.scope

    def on(self, branch: str) -> dict[str, Thread]:
        """Return the channel's notification threads about failures on a git branch, by thread key."""
        nightly, nightly_branches = self.past.nightly, self.past.kept
        return {
            key: one
            for key, one in self.environment_threads.items()
            if is_thread_on_branch(one, branch, nightly=nightly, nightly_branches=nightly_branches)
        }

    def thread_for(self, cause: Cause) -> Thread:
        """Return the notification thread about a recurring failure on this branch, or a new empty one with an unused key.

        Threads are matched by their failure cause, because a thread's key may predate a rename of the scenario.
        """
        found = next((one for one in self.branch_threads.values() if one.causes[:1] == (cause,)), None)
        default_keys = [cause.key] if is_default_branch(self.branch, self.past.nightly) else []
        keys = chain(default_keys, (cause.key_for_branch(self.branch, salt) for salt in count()))
        return found or Thread(next(key for key in keys if key not in self.threads), ())

    @cached_property
    def shown(self) -> frozenset[Cause]:
        """The signatures (causes) of the failures that occurred in this invocation."""
        return frozenset(one.cause for one in self.occurrences)

    @cached_property
    def known(self) -> frozenset[Cause]:
        """The failure causes that this channel already has notifications about for this invocation, delivered or not."""
        actions = (one.action for thread in self.threads.values() for one in thread.deliveries)
        return frozenset(cause for one in actions if self.invocation in one.invocations for cause in one.causes)

    def reason(self, occasion: Occasion, occurrences: Sequence[Occurrence], *, branch: str = "", passing: bool = False) -> str:
        """Return a sentence that explains why an event about these failures is routed to this channel, or "" if it is not.

        An issue tracker gets all updates of its tickets, even without a matching route. ``branch``: the git branch that the
        event is about, if it is not the invocation's. ``passing``: the event says that a reported failure has stopped.
        """
        event = RoutedEvent(
            occasion=occasion,
            scenarios=tuple({one.result.scenario: one.result for one in occurrences}.values()),
            environment_class=occurrences[0].result.environment_class,
            subject=self.past.invocation.subject | ({"branch": branch} if branch else {}),
        )
        explain = partial(explain_reply_route, opened_by="first-failure") if passing else explain_route
        why = explain(self.routing, self.channel, event)
        if not why and self.is_tracker and occasion in ("still-failing", "changed", "recovered"):
            return "the failure has a ticket in this tracker"
        return why


def decide_causes(context: ChannelContext) -> Iterator[NotifyAction]:
    """Yield all notifications for one channel about new, ongoing, changed and recovered failures in an invocation."""
    ongoing, joining, fresh = _assign_to_threads(context)
    for key in sorted({*ongoing, *joining}):
        thread = context.threads[key]
        if joining.get(key):
            yield from _decide_changed(context, thread, joining[key])
        else:
            yield from _decide_still_failing(context, thread, ongoing[key])
    for key in sorted(context.branch_threads.keys() - ongoing.keys() - joining.keys()):
        yield from _release_cluster_update(context, context.threads[key])
    routed = [occurrence for occurrence in fresh if context.reason("first-failure", [occurrence])]
    storms, alone = group_into_storms(routed, storm_at=context.routing.rules.storm_at)
    for storm in (*storms, *(Storm(one.cause, (one,)) for one in alone)):
        yield from _decide_first_failure(context, storm)
    for key in sorted((context.branch_threads | context.on(OTHER_BRANCHES)).keys() - ongoing.keys() - joining.keys()):
        yield from _decide_recovery(context, context.threads[key])


def _assign_to_threads(
    context: ChannelContext,
) -> tuple[dict[str, list[Occurrence]], dict[str, list[Occurrence]], list[Occurrence]]:
    """Split an invocation's failures into those that a thread already reports, those that join one, and new ones.

    The first two groups are keyed by thread. On a branch that is reported together with others, a cause is not new if any
    branch had an open thread about it when it occurred. A tag is a release, so its failure is always reported.
    """
    ongoing: dict[str, list[Occurrence]] = {}
    joining: dict[str, list[Occurrence]] = {}
    new: list[Occurrence] = []
    threads = [thread for thread in context.branch_threads.values() if thread.open and thread.members]
    shared = context.branch == OTHER_BRANCHES and "tag" not in context.past.invocation.subject
    elsewhere = context.cause_threads.values() if shared else ()
    for occurrence in context.occurrences:
        holder = next((thread for thread in threads if thread.reports_cause(occurrence.cause)), None)
        if holder is not None and holder.storm_cause is None and _is_first_on_tag(context, occurrence):
            new.append(occurrence)
        elif holder is not None and _has_returned(context, holder, occurrence):
            joining.setdefault(holder.key, []).append(occurrence)
        elif holder is not None:
            ongoing.setdefault(holder.key, []).append(occurrence)
        elif any(thread.reported_until_after(occurrence.cause, occurrence.result.at) for thread in elsewhere):
            continue
        elif occurrence.cause not in context.known and not occurrence.quiet(context.routing.rules.unproven_after):
            other = next(
                (
                    thread
                    for thread in threads
                    if _replaces_cause(context, thread, occurrence) or _joins_storm(thread, occurrence)
                ),
                None,
            )
            if other is None:
                new.append(occurrence)
            else:
                joining.setdefault(other.key, []).append(occurrence)
    return ongoing, joining, new


def _is_first_on_tag(context: ChannelContext, occurrence: Occurrence) -> bool:
    """Return whether this is the first time that the build with the tested git tag fails this objective (SLO)."""
    tag = context.past.invocation.subject.get("tag")
    if (
        context.branch != OTHER_BRANCHES
        or not tag
        or occurrence.cause.kind in UNPROVEN_KINDS
        or occurrence.cause in context.known
    ):
        return False
    earlier = (one for one in context.past.results_for(occurrence.cause, branch_only=False) if one.at < occurrence.result.at)
    return not any(one.subject.get("tag") == tag and has_cause(one, occurrence.cause) for one in earlier)


def _has_returned(context: ChannelContext, thread: Thread, occurrence: Occurrence) -> bool:
    """Return whether a failure had stopped and is back, while another failure kept their notification thread open.

    The other failure may belong to a deleted scenario, for example.
    """
    if (
        len(thread.members) < 2
        or context.branch == OTHER_BRANCHES
        or cluster_of(occurrence.result)
        or occurrence.cause in context.known
    ):
        return False
    is_new = occurrence.result.at > thread.failed_at and occurrence.cause.kind not in UNPROVEN_KINDS
    return is_new and count_passes_before(context.past, occurrence) >= context.routing.rules.close_after


def _replaces_cause(context: ChannelContext, thread: Thread, occurrence: Occurrence) -> bool:
    """Return whether a new failure takes the place of those that a notification thread reports.

    It does if the same scenario now fails in a different way, and the reported failures no longer occur. A result that is
    neither a pass nor a fail cannot show that.
    """
    if occurrence.cause.kind in UNPROVEN_KINDS:
        return False
    same = (occurrence.cause.scenario, occurrence.cause.environment_class) in thread.causes_by_scenario
    newer = occurrence.result.at > thread.failed_at
    return same and newer and thread.storm_cause is None and context.shown.isdisjoint(thread.members)


def _joins_storm(thread: Thread, occurrence: Occurrence) -> bool:
    """Return whether a failure belongs to the group of related failures (storm) that a notification thread reports."""
    return thread.storm_cause is not None and belongs_to_storm(occurrence, thread.storm_cause)


def _decide_first_failure(context: ChannelContext, storm: Storm) -> Iterator[NotifyAction]:
    """Yield the first notification about a new failure or group of failures, unless it is already reported."""
    why = context.reason("first-failure", storm.occurrences)
    thread = context.thread_for(storm.cause)
    is_new_tag = not storm.cause.storm and _is_first_on_tag(context, storm.occurrences[0])
    if (thread.open and not is_new_tag) or thread.covers(context.invocation):
        return
    reopened = _count_reopenings(context, thread)
    details = _build_details(context, thread, storm.cause, storm.occurrences)
    causes = tuple(dict.fromkeys((storm.cause, *(one.cause for one in storm.occurrences))))
    yield _build_action(
        context,
        thread=thread.key,
        occasion="first-failure",
        message=build_first_failure_message(details, reopenings=reopened),
        reason=f"{format_cause_name(storm.cause, causes)}: first failure; {why}",
        causes=causes,
        episode=thread.episode + 1,
        loud=True,
        replaces=tuple(one.key for one in thread.waiting),
        ticket=_build_ticket(details, "failing", flapping=_is_flapping(context, reopened)),
        clusters=details.clusters,
    )


def _count_reopenings(context: ChannelContext, thread: Thread) -> int:
    """Count how often in a row a thread's failure has returned soon after it was resolved, including its return now."""
    last = thread.last
    if last is None or last.occasion != "recovered":
        return 0
    within = context.routing.rules.reopen_within
    return thread.count_reopenings(within) + 1 if context.now - last.at <= within.ns else 0


def _is_flapping(context: ChannelContext, reopenings: int) -> bool:
    """Return whether a failure has returned so often that its ticket is no longer closed automatically."""
    return reopenings >= context.routing.rules.flapping_after


def _decide_changed(context: ChannelContext, thread: Thread, occurrences: Sequence[Occurrence]) -> Iterator[NotifyAction]:
    """Yield the notification that an already reported failure has changed, or that further failures have joined it."""
    why = context.reason("changed", occurrences)
    if not why:
        return
    details = _build_details(context, thread, thread.causes[0], occurrences)
    causes = tuple(dict.fromkeys(one.cause for one in occurrences))
    yield _build_action(
        context,
        thread=thread.key,
        occasion="changed",
        message=build_changed_message(details, previous=thread.members),
        reason=f"{format_cause_name(causes[0], causes)}: the failure changed; {why}",
        causes=(thread.causes[0], *causes),
        episode=thread.episode,
        turn=thread.turn,
        replaces=tuple(one.key for one in thread.waiting),
        ticket=_build_ticket(
            details, "changed", flapping=_is_flapping(context, thread.count_reopenings(context.routing.rules.reopen_within))
        ),
        clusters=details.clusters,
        loud=any(map(thread.reports_cause, causes)),
        key_suffix=short_hash(causes),
    )


def _decide_still_failing(context: ChannelContext, thread: Thread, occurrences: Sequence[Occurrence]) -> Iterator[NotifyAction]:
    """Yield a reminder that a failure continues, scheduled for the next time that a reminder is due."""
    why = context.reason("still-failing", occurrences)
    cluster = cluster_of(context.past.invocation)
    is_unnamed = cluster and not any(cluster in one.action.clusters for one in thread.now)
    is_new = is_unnamed or any(one.result.at > thread.failed_at for one in occurrences)
    if not why or not is_new or thread.covers(context.invocation):
        yield from _release_cluster_update(context, thread)
        return
    opening = thread.now[0].action
    details = _build_details(context, thread, thread.causes[0], occurrences, thread.members)
    due, rule = _schedule_reminder(context, thread, details.clusters)
    yield _build_action(
        context,
        thread=thread.key,
        occasion="still-failing",
        message=build_still_failing_message(
            details, reported_at=opening.at, failed_at=opening.ticket.failed_at if opening.ticket else opening.at
        ),
        reason=f"{format_cause_name(thread.causes[0], thread.members)}: still failing; {rule}; {why}",
        causes=(thread.causes[0], *(one.cause for one in occurrences)),
        episode=thread.episode,
        turn=thread.turn,
        not_before=due if due > context.now else 0,
        replaces=tuple(one.key for one in thread.waiting),
        ticket=_build_ticket(
            details, "failing", flapping=_is_flapping(context, thread.count_reopenings(context.routing.rules.reopen_within))
        ),
        clusters=details.clusters,
    )


def _schedule_reminder(context: ChannelContext, thread: Thread, clusters: Sequence[str]) -> tuple[int, str]:
    """Return when a reminder that names these clusters is due, in wall-clock ns, and the rule that decides it."""
    every = context.routing.rules.digest_every
    due, rule = thread.next_due(every), f"a reminder at most every {every}"
    if _has_spread(context, thread, clusters):
        is_complete = have_all_clusters_reported(context.history, context.past, thread.members)
        due, rule = 0 if is_complete else min(due, context.now + CLUSTER_WAIT.ns), "more clusters fail"
    elif context.is_tracker and thread.turn == 1:
        due, rule = 0, "seen a second time"
    return 0 if context.channel.forgets else due, rule


def _has_spread(context: ChannelContext, thread: Thread, clusters: Sequence[str]) -> bool:
    """Return whether a failure has reached further clusters. Clusters that are created for each run are only counted."""
    if context.past.cluster:
        return bool(set(clusters).difference(*thread.named_clusters))
    return len(clusters) > max(map(len, thread.named_clusters), default=0)


def _release_cluster_update(context: ChannelContext, thread: Thread) -> Iterator[NotifyAction]:
    """Yield the waiting news that more clusters fail as due now, if the last cluster has reported."""
    for update in thread.waiting[-1:]:
        if (
            update.not_before > context.now
            and _has_spread(context, thread, update.clusters)
            and have_all_clusters_reported(context.history, context.past, thread.members)
        ):
            key = f"{context.channel.id}/{thread.key}/{thread.episode}/{thread.turn}/{update.occasion}"
            yield structs.replace(update, key=key, at=context.now, turn=thread.turn, not_before=0, replaces=(update.key,))


def _decide_recovery(context: ChannelContext, thread: Thread) -> Iterator[NotifyAction]:
    """Yield the recovery notification, if one is due, for a reported failure that did not occur in this invocation.

    After enough consecutive passes, the notification reports the recovery. Before that, it replaces an outdated "still failing"
    reminder that is waiting to be sent.
    """
    if not thread.open or not any(_is_recovery_evidence(one, thread) for one in context.past.results):
        return
    if any(map(context.past.jobs.is_misplaced_pass, context.past.results)):
        return
    branch = OTHER_BRANCHES if thread.key not in context.branch_threads else context.branch
    past, causes = load_active_causes(context.past, thread.members, context.history, branch=branch)
    streak = count_clean_streak(past, causes, branch, failed_at=thread.failed_at)
    needed = context.routing.rules.close_after
    resolved = streak >= needed
    is_outdated = any(one.ticket is None or one.ticket.clean != streak for one in thread.waiting)
    if not streak or (not resolved and (not is_outdated or thread.covers(context.invocation))):
        return
    if not are_other_clusters_clean(context.history, past, causes, branch=branch, streak=min(streak, needed)):
        return
    opening = thread.now[0].action.ticket
    if not thread.environments and not are_other_environments_clean(
        context.history, past, causes, branch=branch, streak=min(streak, needed), since=opening.failed_at if opening else 0
    ):
        return
    results = merge_results(*(past.evidence(one, branch) for one in causes))
    by_scenario: dict[str, list[Cause]] = {}
    for cause in causes:
        by_scenario.setdefault(cause.scenario, []).append(cause)
    good = [one for one in results if any(clears_cause(one, cause) for cause in by_scenario.get(one.scenario, ()))]
    occasion: Occasion = "recovered" if resolved else "still-failing"
    passes = [Occurrence(causes[0], one) for one in good]
    reasons = (context.reason(occasion, passes, branch=one, passing=True) for one in ("", thread.named_branch))
    why = next(filter(None, reasons), "")
    if not why:
        return
    flapping = _is_flapping(context, thread.count_reopenings(context.routing.rules.reopen_within))
    details = RecoveryDetails(
        routing=context.routing,
        cause=thread.causes[0],
        key=thread.key,
        members=causes,
        clean_results=tuple(good[: streak * len({one.scenario for one in causes})]),
        failed=tuple(one for one in results if any(has_cause(one, cause) for cause in by_scenario.get(one.scenario, ()))),
        branch_suffix=format_branch_suffix(thread.named_branch if branch == OTHER_BRANCHES else branch, context.past.nightly),
        environment_suffix=past.environment_suffix if thread.environments else "",
        streak=streak,
        reported_at=thread.now[0].action.at,
        flapping=flapping,
    )
    progress = format_passes(streak) if streak > needed else f"{streak} of the {format_passes(needed)} needed"
    yield _build_action(
        context,
        thread=thread.key,
        occasion=occasion,
        message=build_recovered_message(details) if resolved else build_passing_so_far_message(details, needed=needed),
        reason=f"{format_cause_name(thread.causes[0], causes)}: {progress}; {why}",
        causes=thread.causes,
        episode=thread.episode,
        turn=thread.turn,
        not_before=0 if resolved else thread.next_due(context.routing.rules.digest_every),
        replaces=tuple(one.key for one in thread.waiting),
        ticket=Ticket(
            wish="clean", failed_at=thread.failed_at, clean=streak, flapping=flapping, owner=next(iter(list_owners(good)), "")
        ),
        branch=branch,
    )


def _is_recovery_evidence(result: PastScenario, thread: Thread) -> bool:
    """Return whether a scenario result is evidence that a failure reported in a notification thread has stopped.

    The result must be free of that failure, and newer than the last reported one.
    """
    causes = thread.causes_by_scenario.get((result.scenario, result.environment_class), ())
    return result.at > thread.failed_at and any(clears_cause(result, one) for one in causes)


def _build_details(
    context: ChannelContext, thread: Thread, cause: Cause, occurrences: Sequence[Occurrence], members: tuple[Cause, ...] = ()
) -> CauseDetails:
    """Collect the data from which the message about a recurring failure is built.

    ``occurrences``: its failures in this invocation. ``members``: the failure causes that the thread reported earlier.
    """
    causes = (*members, *(one.cause for one in occurrences))
    return CauseDetails(
        routing=context.routing,
        past=context.past,
        cause=cause,
        key=thread.key,
        occurrences=tuple(occurrences),
        members=members,
        clone=context.clone,
        is_ticket=context.is_tracker,
        cluster_failures=tuple(find_cluster_failures(context.history, context.past, causes)),
        load_earliest=partial(load_earliest_cluster, context.history, context.past),
    )


def _build_ticket(details: CauseDetails, status: FailureStatus, *, flapping: bool) -> Ticket:
    """Build the issue tracker data for these failures: last failure time, owner and severity labels."""
    results = details.results
    severities = sorted({f"severity-{one.severity}" for one in results})
    return Ticket(
        wish=status,
        failed_at=max(one.at for one in results),
        flapping=flapping,
        owner=next(iter(list_owners(results)), ""),
        labels=tuple(severities),
    )


def _build_action(
    context: ChannelContext,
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
    key_suffix: str = "",
    branch: str | None = None,
    clusters: tuple[str, ...] = (),
) -> NotifyAction:
    """Build a notification about a recurring failure, with a deterministic key so that it is sent only once.

    The key consists of the channel, the thread, ``episode`` (how often the failure has started), ``turn`` (the message's
    position since that start), ``key_suffix`` and the event type.
    """
    ordinal = str(turn) + (f".{key_suffix}" if key_suffix else "")
    return NotifyAction(
        key=f"{context.channel.id}/{thread}/{episode}/{ordinal}/{occasion}",
        channel=context.channel.id,
        thread=thread,
        occasion=occasion,
        message=message,
        reason=reason,
        at=context.now,
        loud=loud,
        not_before=not_before,
        replaces=replaces,
        invocations=(context.invocation,),
        ticket=ticket,
        causes=causes,
        episode=episode,
        turn=turn,
        branch=context.branch if branch is None else branch,
        environments=context.scope_for(thread),
        clusters=clusters,
    )
