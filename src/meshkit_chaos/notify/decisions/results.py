"""The decision of which notifications to send for an invocation's results, to which channels, and why.

The same inputs give the same notifications with the same keys. A notification is never decided twice, so processing an
invocation again, or after it gained results, adds only what is new.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import chain, count

from msgspec import structs

from meshkit_chaos.gate.model import Decision
from meshkit_chaos.history.model import HistoryReader, PastInvocation, PastScenario, ResultQuery
from meshkit_chaos.history.timeline import AncestryCheck, branch_of, branch_spellings, is_same_commit, unknown_ancestry
from meshkit_chaos.history.views.clusters import cluster_of
from meshkit_chaos.notify.decisions.branches import format_branch_suffix
from meshkit_chaos.notify.decisions.causes import Cause, short_hash
from meshkit_chaos.notify.decisions.failures import ChannelContext, decide_causes
from meshkit_chaos.notify.decisions.jobs import NO_JOBS, ProjectJobs
from meshkit_chaos.notify.decisions.recurrence import (
    apply_renames,
    find_occurrences,
    find_renames,
    has_labels,
    load_cause_history,
    merge_results,
)
from meshkit_chaos.notify.decisions.threads import Thread, group_threads, has_open_thread
from meshkit_chaos.notify.messages.nightly import (
    NightResults,
    build_clean_again_message,
    build_dirty_message,
    build_summary_message,
)
from meshkit_chaos.notify.messages.parts import COMPLETE_CLONE, FreshClone, list_owners
from meshkit_chaos.notify.model import Delivery, NotifyAction, Occasion, Ticket
from meshkit_chaos.notify.routes.matching import RoutedEvent, explain_reply_route, explain_route
from meshkit_chaos.notify.routes.model import Routing
from meshkit_chaos.slo import Duration

_HALF_DAY = timedelta(hours=12)
DIRTY_REMINDER_INTERVAL = Duration.parse("1d")
"""The shortest time between two messages about an environment class that is repeatedly left dirty."""


def decide_notifications(
    invocation: PastInvocation,
    scenarios: Sequence[PastScenario],
    *,
    history: HistoryReader,
    deliveries: Sequence[Delivery],
    routing: Routing,
    now: int,
    is_ancestor: AncestryCheck = unknown_ancestry,
    clone: FreshClone = COMPLETE_CLONE,
    decisions: Sequence[Decision] = (),
    jobs: ProjectJobs = NO_JOBS,
    summarised: Sequence[PastInvocation] | None = None,
) -> tuple[NotifyAction, ...]:
    """Return the new notifications to send for one invocation, urgent ones first.

    ``scenarios``: its results, which ``history`` may already hold. ``deliveries``: the earlier notifications, in any order.
    Superseded ones may be omitted unless they report this invocation. ``now``: wall-clock ns. ``decisions``: gate
    decisions, of which the summary reports the newest about the invocation's commit. ``summarised``: the invocations of
    its night for which to decide the summary now, by default this one.
    """
    summarised = (invocation,) if summarised is None else summarised
    is_healthy = all(one.verdict == "pass" and one.environment != "dirty" for one in scenarios)
    if is_healthy and not summarised and not has_open_thread(deliveries):
        return ()  # saves reading the history of each of many passing clusters
    scenarios = sorted(scenarios, key=lambda one: one.scenario)
    reported = (cause.scenario for one in deliveries for cause in one.action.causes)
    past = load_cause_history(
        invocation, scenarios, history, nightly=routing.nightly, is_ancestor=is_ancestor, jobs=jobs, reported=reported
    )
    occurrences = find_occurrences(past)
    night = _collect_night(invocation, scenarios, history, routing, renames=past.renames) if summarised else None
    previous_night = _load_previous_night(night, history, past.renames, nightly=routing.nightly) if night is not None else {}
    if night is not None:
        night = replace(night, jobs=jobs, decision=_find_decision(summarised, decisions))
        night = replace(night, earlier=_load_earlier_jobs(night, previous_night, history, routing))
    known = {one.action.key for one in deliveries}
    found: list[NotifyAction] = []
    for channel in routing.channels:
        known_threads = group_threads(deliveries, channel.id, renames=past.renames)
        context = ChannelContext(
            routing=routing,
            channel=channel,
            threads=known_threads,
            history=history,
            past=past,
            occurrences=occurrences,
            now=now,
            clone=clone,
        )
        found += _decide_dirty(context, scenarios)
        found += decide_causes(context)
        if night is not None:
            found += _decide_summary(context, night, previous_night, summarised)
    return tuple(sorted((one for one in found if one.key not in known), key=lambda one: not one.loud))


def group_by_summary(invocations: Sequence[PastInvocation], routing: Routing) -> list[list[PastInvocation]]:
    """Group the nightly invocations that share a summary, keeping their order."""
    nights: dict[str, list[PastInvocation]] = {}
    for invocation in invocations:
        if has_labels(invocation, routing.nightly):
            nights.setdefault(summary_thread_keys(invocation)[0], []).append(invocation)
    return list(nights.values())


def _find_decision(invocations: Sequence[PastInvocation], decisions: Sequence[Decision]) -> Decision | None:
    commits = {one.subject.get("commit", "") for one in invocations}
    own = (one for one in decisions if any(is_same_commit(one.subject.get("commit", ""), commit) for commit in commits))
    return max(own, key=lambda one: one.at, default=None)


def night_of(at: int) -> str:
    """Return the ISO date of the nightly run to which a time (wall-clock ns) belongs: the date of that night's morning.

    Nights last from noon to noon UTC, so that midnight does not split a nightly run.
    """
    return (datetime.fromtimestamp(at // 10**9, tz=UTC) + _HALF_DAY).date().isoformat()


def _night_bounds(day: str) -> tuple[int, int]:
    """Return the start and the end of the night with this ISO date, in wall-clock ns."""
    end = int(datetime.fromisoformat(day).replace(tzinfo=UTC, hour=12).timestamp()) * 10**9
    return end - 24 * 3600 * 10**9, end


def summary_thread_keys(invocation: PastInvocation) -> tuple[str, ...]:
    """Return the keys that the summary thread of an invocation's night and branch may have. A new thread gets the first.

    Earlier versions derived the key from the branch label as it was spelled.
    """
    branch = branch_of(invocation)
    labels = dict.fromkeys((branch, *branch_spellings(branch)))
    return tuple(f"night:{night_of(invocation.at)}:{short_hash(label)}" for label in labels)


def _query_branch(history: HistoryReader, query: ResultQuery, branch: str) -> list[PastScenario]:
    """Return a query's results on a branch under any spelling of its name, newest first."""
    subjects = [query.subject | {"branch": label} for label in branch_spellings(branch)] if branch else [query.subject]
    found = merge_results(*(history.results(structs.replace(query, subject=subject)) for subject in subjects))
    return [one for one in found if branch_of(one) == branch]


def _collect_night(
    invocation: PastInvocation,
    scenarios: Sequence[PastScenario],
    history: HistoryReader,
    routing: Routing,
    *,
    renames: dict[str, str],
) -> NightResults | None:
    """Collect all invocations and results of the nightly run (same date and branch) that this invocation is part of.

    Returns None if the invocation is not a nightly run, or if no notification route accepts summaries.
    """
    wanted = any("summary" in route.occasions or not route.occasions for route in routing.routes)
    if not wanted or not has_labels(invocation, routing.nightly):
        return None
    day = night_of(invocation.at)
    start, end = _night_bounds(day)
    branch = branch_of(invocation)
    invocations = {one.invocation: one for one in history.invocations(since=start, before=end)}
    night_invocations = {
        name: one
        for name, one in (invocations | {invocation.invocation: invocation}).items()
        if branch_of(one) == branch and has_labels(one, routing.nightly)
    }
    query = ResultQuery(since=start, before=end, invalidated=True)
    stored = [one for one in _query_branch(history, query, branch) if one.invocation in night_invocations]
    first_rename = min((one.at for one in stored if one.was), default=end)  # perhaps in another shard
    renames = find_renames([*(one for one in stored if one.at >= first_rename), *scenarios], history) | renames
    results = {(one.invocation, one.scenario): one for one in apply_renames(stored, renames)}
    results |= {(one.invocation, one.scenario): one for one in scenarios}
    return NightResults(
        day=day,
        invocations=tuple(sorted(night_invocations.values(), key=lambda one: (one.at, one.invocation))),
        results=tuple(sorted(results.values(), key=lambda one: (one.at, one.invocation, one.scenario))),
    )


def _load_previous_night(
    night: NightResults, history: HistoryReader, renames: dict[str, str], *, nightly: dict[str, str]
) -> dict[str, tuple[PastScenario, ...]]:
    """Return each scenario's results from the most recent earlier nightly run that ran it on the same git branch."""
    first = night.invocations[0]
    branch = branch_of(first)
    if not night.results:
        return {}
    renames = find_renames(night.results, history) | renames  # other shards may have renamed scenarios too
    names = tuple(sorted({result.scenario for result in night.results} | renames.keys()))
    query = ResultQuery(scenarios=names, subject=nightly, before=first.at, newest=4)
    earlier: dict[str, list[PastScenario]] = {}
    found = _query_branch(history, query, branch)
    # With many clusters, the newest few results may miss a failure.
    bad = _query_branch(history, structs.replace(query, verdicts=("fail",)), branch) if any(map(cluster_of, found)) else ()
    for result in apply_renames(merge_results(found, bad), renames):
        earlier.setdefault(result.scenario, []).append(result)
    return {
        name: tuple(result for result in results if night_of(result.at) == night_of(results[0].at))
        for name, results in earlier.items()
    }


def _load_earlier_jobs(
    night: NightResults, previous: dict[str, tuple[PastScenario, ...]], history: HistoryReader, routing: Routing
) -> tuple[PastScenario, ...]:
    """Return the results of the previous nightly run whose jobs are expected again.

    If no labels identify nightly runs, a pass may come from a manual run, so a job that passed is not awaited.
    """
    if night.jobs.environments or night.jobs.clusters:
        return ()
    reported = set(map(night.jobs.job_of, night.results))
    known = tuple(
        one for results in previous.values() for one in results if one.verdict != "pass" or night.jobs.job_of(one) in reported
    )
    if not routing.nightly or not previous:
        return known
    start, end = _night_bounds(night_of(max(results[0].at for results in previous.values())))
    query = ResultQuery(subject=routing.nightly, since=start, before=end)
    return (*known, *_query_branch(history, query, branch_of(night.invocations[0])))


def _decide_summary(
    context: ChannelContext,
    night: NightResults,
    previous: dict[str, tuple[PastScenario, ...]],
    summarised: Sequence[PastInvocation],
) -> Iterator[NotifyAction]:
    """Yield the nightly summary notification for a channel, if a route sends the summary of one of ``summarised`` there."""
    newest = context.past.invocation
    event = RoutedEvent(occasion="summary", scenarios=night.results, environment_class=_environment_class(night))
    events = (structs.replace(event, subject=one.subject) for one in reversed(summarised))
    why = next(filter(None, (explain_route(context.routing, context.channel, one) for one in events)), "")
    if not why:
        return
    branch = branch_of(newest)
    keys = summary_thread_keys(newest)
    threads = [context.threads[key] for key in keys if key in context.threads]
    thread = threads[0] if threads else Thread(keys[0], ())
    verdicts = [(one.invocation, one.verdict) for one in night.invocations]
    state_hash = short_hash(
        verdicts, [(one.invocation, one.scenario, one.verdict, one.counts, one.environment) for one in night.results]
    )
    key = f"{context.channel.id}/{thread.key}/{state_hash}"
    if night.decision is not None:
        key += ".open" if night.decision.open else ".closed"
    elif any(one.action.key.startswith(f"{key}.") for one in thread.deliveries):
        return  # the same results were reported together with the gate's decision
    yield NotifyAction(
        key=f"{key}/summary",
        channel=context.channel.id,
        thread=thread.key,
        occasion="summary",
        message=build_summary_message(
            context.routing, night, previous=previous, branch_suffix=format_branch_suffix(context.branch, context.past.nightly)
        ),
        reason=f"nightly run of {night.day}{f', {branch}' if branch else ''}: summary; {why}",
        at=context.now,
        edits=True,
        replaces=tuple(one.action.key for one in thread.deliveries if one.state == "pending" and not one.attempts),
        invocations=tuple(one.invocation for one in night.invocations),
        turn=thread.turn,
    )


def _environment_class(night: NightResults) -> str:
    """Return the first known environment class (such as a kind and size of cluster) in a nightly run's results, or ""."""
    return next((one.environment_class for one in night.results if one.environment_class), "")


def _decide_dirty(context: ChannelContext, scenarios: Sequence[PastScenario]) -> Iterator[NotifyAction]:
    """Yield notifications about environments that a run left dirty (not restored), and about those that are clean again."""
    classes: dict[str, list[PastScenario]] = {}
    for result in scenarios:
        classes.setdefault(result.environment_class, []).append(result)
    cluster = context.past.cluster
    for name, results in sorted(classes.items()):
        cause = Cause(kind="dirty", environment_class=name, shared=cluster and f"cluster {cluster}")
        thread = _find_dirty_thread(context, cause)
        dirty = [result for result in results if result.environment == "dirty"]
        clean = [result for result in results if result.environment == "clean"]
        if dirty and not thread.covers(context.invocation):
            yield from _decide_left_dirty(context, thread, cause, dirty)
        elif clean and not dirty and thread.open and max(result.at for result in clean) > thread.failed_at:
            yield from _decide_clean_again(context, thread, cause, clean[-1])


def _find_dirty_thread(context: ChannelContext, cause: Cause) -> Thread:
    """Return the thread about this invocation's environment being dirty, or a new one with an unused key."""
    for thread in context.environment_threads.values():
        if thread.causes[:1] == (cause,) and not _is_dirty_elsewhere(context, thread):
            return thread
    keys = chain([cause.key], (cause.key_for_branch("", salt) for salt in count()))
    return Thread(next(key for key in keys if key not in context.threads), ())


def _is_dirty_elsewhere(context: ChannelContext, thread: Thread) -> bool:
    """Return whether an open thread that records no environment last reported another listed one as dirty."""
    if thread.environments or not thread.open or not context.past.scope:
        return False
    reported = context.history.results(ResultQuery(since=thread.failed_at, before=thread.failed_at + 1, invalidated=True))
    return any(context.past.jobs.job_of(one).environment in context.past.scope[1:] for one in reported)


def _decide_left_dirty(
    context: ChannelContext, thread: Thread, cause: Cause, results: Sequence[PastScenario]
) -> Iterator[NotifyAction]:
    """Yield the notification that a run left its environment dirty (not restored), or a reminder if already reported."""
    is_reminder = thread.open
    why = explain_route(context.routing, context.channel, _to_event(context, "environment-dirty", results))
    if not why:
        return
    due = thread.next_due(DIRTY_REMINDER_INTERVAL) if is_reminder else 0
    yield NotifyAction(
        key=f"{context.channel.id}/{thread.key}/{thread.episode + (not is_reminder)}/"
        f"{thread.turn if is_reminder else 0}/environment-dirty",
        channel=context.channel.id,
        thread=thread.key,
        environments=context.past.scope,
        occasion="still-failing" if is_reminder else "environment-dirty",
        message=build_dirty_message(context.routing, cause, results, key=thread.key, suffix=context.past.environment_suffix),
        reason=f"{cause.words}; {why}",
        at=context.now,
        loud=due <= context.now,
        not_before=due if due > context.now else 0,
        replaces=tuple(one.key for one in thread.waiting) if is_reminder else (),
        invocations=(context.invocation,),
        ticket=Ticket(wish="failing", failed_at=max(one.at for one in results), owner=next(iter(list_owners(results)), "")),
        causes=(cause,),
        episode=thread.episode if is_reminder else thread.episode + 1,
        turn=thread.turn if is_reminder else 0,
    )


def _decide_clean_again(context: ChannelContext, thread: Thread, cause: Cause, result: PastScenario) -> Iterator[NotifyAction]:
    """Yield the notification that an environment that was left dirty (not restored) is clean again, if it is routed here."""
    event = _to_event(context, "environment-dirty", [result])
    why = explain_route(context.routing, context.channel, structs.replace(event, occasion="recovered"))
    why = why or explain_reply_route(context.routing, context.channel, event, opened_by="environment-dirty")
    if not why:
        return
    yield NotifyAction(
        key=f"{context.channel.id}/{thread.key}/{thread.episode}/{thread.turn}/recovered",
        channel=context.channel.id,
        thread=thread.key,
        environments=context.past.scope,
        occasion="recovered",
        message=build_clean_again_message(
            context.routing,
            cause,
            result,
            key=thread.key,
            suffix=context.past.environment_suffix,
            reported_at=thread.now[0].action.at,
        ),
        reason=f"{cause.words} before, and clean now; {why}",
        at=context.now,
        replaces=tuple(one.key for one in thread.waiting),
        invocations=(context.invocation,),
        ticket=Ticket(
            wish="clean",
            failed_at=thread.failed_at,
            clean=context.routing.rules.close_after,
            resolution="the environment is clean again",
        ),
        causes=(cause,),
        episode=thread.episode,
        turn=thread.turn,
    )


def _to_event(context: ChannelContext, occasion: Occasion, results: Sequence[PastScenario]) -> RoutedEvent:
    """Return an event about these results, with the attributes that routes match on."""
    return RoutedEvent(
        occasion=occasion,
        scenarios=tuple(results),
        environment_class=results[0].environment_class,
        subject=context.past.invocation.subject,
    )
