"""The decision of which notifications to send for an invocation's results, to which channels, and why.

The same inputs give the same notifications with the same keys. A notification is never decided twice, so processing an
invocation again, or after it gained results, adds only what is new.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import UTC, datetime, timedelta

from msgspec import structs

from meshkit_chaos.deliver.action import Action, Delivery, Occasion, Ticket
from meshkit_chaos.deliver.branches import place_of
from meshkit_chaos.deliver.cause import Cause, digest
from meshkit_chaos.deliver.cause_history import branch_of, cause_history, former_ids, merged, occurrences, renamed
from meshkit_chaos.deliver.deciding_causes import ChannelView, decide_causes
from meshkit_chaos.deliver.message_parts import owners
from meshkit_chaos.deliver.messages_nights import NightResults, clean_again, left_dirty, summary
from meshkit_chaos.deliver.routing import Topic, reason
from meshkit_chaos.deliver.settings import Routing
from meshkit_chaos.deliver.threads import Thread, opened, threads
from meshkit_chaos.history.clusters import cluster_of
from meshkit_chaos.history.model import Ask, HistoryReader, PastInvocation, PastScenario
from meshkit_chaos.slo import Duration

_HALF_DAY = timedelta(hours=12)
DIRTY_AGAIN = Duration.parse("1d")
"""The shortest time between two messages about an environment class that is repeatedly left dirty."""


def decide(
    invocation: PastInvocation,
    scenarios: Sequence[PastScenario],
    *,
    history: HistoryReader,
    deliveries: Sequence[Delivery],
    routing: Routing,
    now: int,
) -> tuple[Action, ...]:
    """Return the new notifications to send for one invocation, urgent ones first.

    ``scenarios``: its results, which ``history`` may already hold. ``deliveries``: the earlier notifications, in any order.
    Superseded ones may be omitted unless they report this invocation. ``now``: wall-clock ns.
    """
    scenarios = sorted(scenarios, key=lambda one: one.scenario)
    around = cause_history(invocation, scenarios, history, nightly=routing.nightly)
    seen = occurrences(around)
    night = _night(invocation, scenarios, history, routing, former=around.former)
    before = _night_before(night, history, around.former) if night is not None else {}
    known = {one.action.key for one in deliveries}
    found: list[Action] = []
    for channel in routing.channels:
        known_threads = threads(deliveries, channel.id, former=around.former)
        view = ChannelView(
            routing=routing, channel=channel, threads=known_threads, history=history, around=around, occurrences=seen, now=now
        )
        found += _dirty(view, scenarios)
        found += decide_causes(view)
        if night is not None:
            found += _summary(view, night, before)
    return tuple(sorted((one for one in found if one.key not in known), key=lambda one: not one.loud))


def night_of(at: int) -> str:
    """Return the ISO date of the night that contains a time (wall-clock ns), which is the date of its morning.

    Nights run from noon to noon UTC, so that midnight does not split a nightly run.
    """
    return (datetime.fromtimestamp(at // 10**9, tz=UTC) + _HALF_DAY).date().isoformat()


def night_thread(invocation: PastInvocation) -> str:
    """Return the key of the thread that holds the nightly summary for an invocation's night and branch."""
    return f"night:{night_of(invocation.at)}:{digest(invocation.subject.get('branch', ''))}"


def _night(
    invocation: PastInvocation,
    scenarios: Sequence[PastScenario],
    history: HistoryReader,
    routing: Routing,
    *,
    former: dict[str, str],
) -> NightResults | None:
    """Collect all invocations and results of this invocation's night and branch.

    Returns None if the invocation is not a nightly run, or if no route accepts summaries.
    """
    wanted = any("summary" in route.occasions or not route.occasions for route in routing.routes)
    if not wanted or not routing.nightly.items() <= invocation.subject.items():
        return None
    day = night_of(invocation.at)
    end = int(datetime.fromisoformat(day).replace(tzinfo=UTC, hour=12).timestamp()) * 10**9
    start = end - 24 * 3600 * 10**9
    branch = invocation.subject.get("branch", "")
    invocations = {one.invocation: one for one in history.invocations(since=start, before=end)}
    own = {
        name: one
        for name, one in (invocations | {invocation.invocation: invocation}).items()
        if one.subject.get("branch", "") == branch and routing.nightly.items() <= one.subject.items()
    }
    asked = Ask(subject={"branch": branch} if branch else {}, since=start, before=end, invalidated=True)
    results = {(one.invocation, one.scenario): one for one in renamed(history.results(asked), former) if one.invocation in own}
    results |= {(one.invocation, one.scenario): one for one in scenarios}
    return NightResults(
        day=day,
        invocations=tuple(sorted(own.values(), key=lambda one: (one.at, one.invocation))),
        results=tuple(sorted(results.values(), key=lambda one: (one.at, one.invocation, one.scenario))),
    )


def _night_before(night: NightResults, history: HistoryReader, former: dict[str, str]) -> dict[str, tuple[PastScenario, ...]]:
    """Return each scenario's results from the most recent earlier night on which it ran on this branch."""
    first = night.invocations[0]
    branch = first.subject.get("branch", "")
    if not night.results:
        return {}
    former = former_ids(night.results, history) | former  # other shards may have renamed scenarios too
    names = tuple(sorted({one.scenario for one in night.results} | former.keys()))
    asked = Ask(scenarios=names, subject={"branch": branch} if branch else {}, before=first.at, newest=4)
    earlier: dict[str, list[PastScenario]] = {}
    found = history.results(asked)
    # With many clusters, the newest few results may miss a failure.
    bad = history.results(structs.replace(asked, verdicts=("fail",))) if any(map(cluster_of, found)) else ()
    for one in renamed(merged(found, bad), former):
        if branch_of(one) == branch:
            earlier.setdefault(one.scenario, []).append(one)
    return {name: tuple(one for one in ones if night_of(one.at) == night_of(ones[0].at)) for name, ones in earlier.items()}


def _summary(view: ChannelView, night: NightResults, before: dict[str, tuple[PastScenario, ...]]) -> Iterator[Action]:
    """Yield the nightly summary notification for a channel, if a route sends summaries there."""
    newest = view.around.invocation
    about = Topic(occasion="summary", scenarios=night.results, environment_class=_class(night), subject=newest.subject)
    why = reason(view.routing, view.channel, about)
    if not why:
        return
    branch = newest.subject.get("branch", "")
    thread = opened(night_thread(newest), view.threads)
    came = [(one.invocation, one.verdict) for one in night.invocations]
    stands = digest(came, [(one.invocation, one.scenario, one.verdict, one.counts, one.environment) for one in night.results])
    yield Action(
        key=f"{view.channel.id}/{thread.key}/{stands}/summary",
        channel=view.channel.id,
        thread=thread.key,
        occasion="summary",
        message=summary(view.routing, night, before=before, place=place_of(view.branch, view.around.nightly)),
        reason=f"nightly run of {night.day}{f', {branch}' if branch else ''}: summary; {why}",
        at=view.now,
        edits=True,
        replaces=tuple(one.action.key for one in thread.deliveries if one.state == "pending" and not one.attempts),
        invocations=tuple(one.invocation for one in night.invocations),
        turn=thread.turn,
    )


def _class(night: NightResults) -> str:
    """Return the first known environment class among a night's results, or ""."""
    return next((one.environment_class for one in night.results if one.environment_class), "")


def _dirty(view: ChannelView, scenarios: Sequence[PastScenario]) -> Iterator[Action]:
    """Yield notifications for environments that were left dirty, and for reported ones that are clean again."""
    classes: dict[str, list[PastScenario]] = {}
    for one in scenarios:
        classes.setdefault(one.environment_class, []).append(one)
    cluster = view.around.cluster
    for name, results in sorted(classes.items()):
        cause = Cause(kind="dirty", environment_class=name, shared=cluster and f"cluster {cluster}")
        thread = opened(cause.key, view.threads)
        dirty = [one for one in results if one.environment == "dirty"]
        clean = [one for one in results if one.environment == "clean"]
        if dirty and not thread.covers(view.invocation):
            yield from _left_dirty(view, thread, cause, dirty)
        elif clean and not dirty and thread.open and max(one.at for one in clean) > thread.failed_at:
            yield from _clean_again(view, thread, cause, clean[-1])


def _left_dirty(view: ChannelView, thread: Thread, cause: Cause, results: Sequence[PastScenario]) -> Iterator[Action]:
    """Yield the notification that an environment was left dirty, or a reminder if that was already reported."""
    again = thread.open
    why = _why(view, "environment-dirty", results)
    if not why:
        return
    due = thread.next_due(DIRTY_AGAIN) if again else 0
    yield Action(
        key=f"{view.channel.id}/{cause.key}/{thread.episode + (not again)}/{thread.turn if again else 0}/environment-dirty",
        channel=view.channel.id,
        thread=cause.key,
        occasion="still-failing" if again else "environment-dirty",
        message=left_dirty(view.routing, cause, results),
        reason=f"{cause.words}; {why}",
        at=view.now,
        loud=due <= view.now,
        not_before=due if due > view.now else 0,
        replaces=tuple(one.key for one in thread.waiting) if again else (),
        invocations=(view.invocation,),
        ticket=Ticket(wish="failing", failed_at=max(one.at for one in results), owner=next(iter(owners(results)), "")),
        causes=(cause,),
        episode=thread.episode if again else thread.episode + 1,
        turn=thread.turn if again else 0,
    )


def _clean_again(view: ChannelView, thread: Thread, cause: Cause, result: PastScenario) -> Iterator[Action]:
    """Yield the notification that a dirty environment is clean again, if a route sends it to this channel."""
    why = _why(view, "recovered", [result]) or _why(view, "environment-dirty", [result])
    if not why:
        return
    yield Action(
        key=f"{view.channel.id}/{cause.key}/{thread.episode}/{thread.turn}/recovered",
        channel=view.channel.id,
        thread=cause.key,
        occasion="recovered",
        message=clean_again(view.routing, cause, result, begun=thread.now[0].action.at),
        reason=f"{cause.words} before, and clean now; {why}",
        at=view.now,
        replaces=tuple(one.key for one in thread.waiting),
        invocations=(view.invocation,),
        ticket=Ticket(wish="clean", failed_at=thread.failed_at, clean=view.routing.rules.close_after),
        causes=(cause,),
        episode=thread.episode,
        turn=thread.turn,
    )


def _why(view: ChannelView, occasion: Occasion, results: Sequence[PastScenario]) -> str:
    """Return why an event about these results is routed to the channel, or "" if no route matches."""
    about = Topic(
        occasion=occasion,
        scenarios=tuple(results),
        environment_class=results[0].environment_class,
        subject=view.around.invocation.subject,
    )
    return reason(view.routing, view.channel, about)
