"""The notification messages about a failure cause: it started, continues, changed, or is resolved."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from meshkit_chaos.base.clock import format_utc_minute
from meshkit_chaos.base.formatting import format_count, format_duration, format_list
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.history.views.clusters import cluster_of
from meshkit_chaos.notify.decisions.branches import format_branch_suffix
from meshkit_chaos.notify.decisions.causes import UNPROVEN_KINDS, Cause
from meshkit_chaos.notify.decisions.recurrence import (
    CauseHistory,
    FailureOnset,
    Occurrence,
    find_later_pass,
    find_onset,
    has_cause,
)
from meshkit_chaos.notify.messages.content import Message, Point, Section, Tone
from meshkit_chaos.notify.messages.parts import (
    FreshClone,
    abbreviate_commit,
    build_facts,
    build_links,
    build_repro_command,
    build_trend,
    clearest_run,
    clip_line,
    commit_of,
    describe_failure,
    describe_last_good,
    describe_result,
    list_clusters,
    list_owners,
    list_ticket_commands,
)
from meshkit_chaos.notify.routes.matching import severity_rank
from meshkit_chaos.notify.routes.model import Routing


@dataclass(frozen=True, slots=True, kw_only=True)
class CauseDetails:
    """The data from which a notification message about a recurring failure is built.

    ``cause`` (the failure's signature) and ``key`` are the notification thread's, and each message contains the key.
    ``occurrences``: the failures in this invocation, at least one. ``members``: for a group of related failures, the causes
    that were reported earlier. ``cluster_failures``: the current failures in all clusters.
    """

    routing: Routing
    past: CauseHistory
    cause: Cause
    key: str
    occurrences: tuple[Occurrence, ...]
    members: tuple[Cause, ...] = ()
    clone: FreshClone
    is_ticket: bool
    cluster_failures: tuple[PastScenario, ...] = ()
    load_earliest: Callable[[Cause], Sequence[PastScenario]] = lambda _cause: ()
    """Loads the results of the cluster in which a failure began, if that is another cluster."""

    @property
    def results(self) -> tuple[PastScenario, ...]:
        """The failed results that the message reports, in this invocation and in all clusters."""
        return (*(one.result for one in self.occurrences), *self.cluster_failures)

    @property
    def clusters(self) -> tuple[str, ...]:
        """The names of all failing clusters, sorted."""
        return tuple(sorted(set(map(cluster_of, self.results)) - {""}))

    @property
    def worst(self) -> Occurrence:
        """The occurrence of the failure whose scenario has the highest severity."""
        return min(self.occurrences, key=lambda one: (-severity_rank(one.result.severity), one.cause.words))

    @property
    def tone(self) -> Tone:
        """The message's tone (colour): ``bad`` if any result is a real failure, or ``unsure`` if all lack a clear verdict."""
        return "unsure" if all(one.cause.kind in UNPROVEN_KINDS for one in self.occurrences) else "bad"

    @property
    def since(self) -> FailureOnset:
        """When the most severe failure began: the first result that had it, and the last good result before that."""
        occurrence = self.worst
        return find_onset(self.past, occurrence.result, occurrence.cause)


def build_first_failure_message(details: CauseDetails, *, reopenings: int, mention: bool = True) -> Message:
    """Build the message for a failure that occurs for the first time, or returns after it was resolved."""
    returned_note = (
        f" This failure had been resolved, and has returned {format_count(reopenings, 'time')}." if reopenings else ""
    )
    return _build_failure_message(
        details, title=_format_title(details), lead=_format_lead(details) + returned_note, mention=mention
    )


def build_still_failing_message(details: CauseDetails, *, reported_at: int, failed_at: int) -> Message:
    """Build the reminder that a failure continues.

    ``reported_at`` is when it was first reported, and ``failed_at`` is the time of that result (both wall-clock ns).
    """
    cause = details.worst.cause
    since_then = [one for one in details.past.evidence(cause, details.past.branch) if one.at >= failed_at]
    bad = sum(has_cause(one, cause) for one in since_then)
    # These results are one cluster's, so their number would understate a failure in several.
    seen = f", and seen in {bad} of {format_count(len(since_then), 'result')} since then" if len(details.clusters) < 2 else ""
    lead = f"First reported on {format_utc_minute(reported_at)}{seen if bad else ''}. {_format_lead(details)}"
    return _build_failure_message(details, title=f"Still failing: {_format_title(details)}", lead=lead, mention=False)


def build_changed_message(details: CauseDetails, *, previous: Sequence[Cause]) -> Message:
    """Build the message that an already reported failure has changed, or has spread to more scenarios.

    ``previous``: the failure causes that were reported so far.
    """
    previous_text = format_list(clip_line(one.words, 100) for one in previous if not one.storm)
    if details.cause.storm:
        count, again = len(details.occurrences), all(one.cause in previous for one in details.occurrences)
        which = f"{format_count(count, 'scenario')} failing again" if again else format_count(count, "more scenario")
        title = f"{details.routing.project}: {which}, {details.cause.shared}{details.past.environment_suffix}"
        return _build_failure_message(
            details, title=title, lead=f"{_format_lead(details)} Previously: {previous_text}.", mention=False
        )
    return _build_failure_message(
        details,
        title=f"Changed: {_format_title(details)}",
        lead=f"{_format_lead(details)} Previously: {previous_text}.",
        mention=False,
    )


def build_recovered_message(details: RecoveryDetails) -> Message:
    """Build the message that a failure is resolved, after enough consecutive clean results."""
    flapping_note = (
        " This failure has returned too often for its ticket to be closed automatically." if details.flapping else ""
    )
    note = f"{_describe_relaxed_objective(details) or _describe_flakiness(details)}{flapping_note}"
    lead = (
        f"{_describe_streak(details)} in a row since {describe_result(details.clean_results[-1])}; first reported on "
        f"{format_utc_minute(details.reported_at)}.{note}"
    )
    title = f"Recovered: {details.title}"
    return _build_recovery_message(details, title=title, lead=lead, tone="good" if _all_passed(details) else "neutral")


def build_passing_so_far_message(details: RecoveryDetails, *, needed: int) -> Message:
    """Build the reminder for a failure that has stopped, but has fewer than the ``needed`` consecutive passes."""
    first_reported = f"First reported on {format_utc_minute(details.reported_at)}."
    lead = (
        f"{_describe_streak(details)} in a row since {describe_result(details.clean_results[-1])}; {needed} are needed to "
        "resolve the failure. "
        f"{first_reported}{_describe_flakiness(details)}"
    )
    title = f"Passing so far: {details.title}"
    return _build_recovery_message(details, title=title, lead=lead, tone="unsure")


def _describe_relaxed_objective(details: RecoveryDetails) -> str:
    """Return a warning if the newest result passed only because the objective was relaxed or removed, and otherwise ""."""
    for cause in details.members:
        before, now = (
            [
                one
                for result in results
                if result.scenario == cause.scenario
                for run in result.runs
                for one in run.objectives
                if one.name == cause.objective
            ]
            for results in (details.failed, details.clean_results)
        )
        if now and now[0].informational and now[0].verdict != "pass":
            return f" {cause.objective} is now informational, and still does not pass."
        if before and not now:
            return f" The scenario no longer has the objective {cause.objective}, so check that it was renamed or is obsolete."
        if before and now and (old := before[0].limit) and (new := now[0].limit) and old < (now[0].lo or 0) <= new:
            return (
                f" The limit of {cause.objective} was raised from {format_duration(old)} to {format_duration(new)}, and the "
                "old limit is still "
                "exceeded."
            )
    return ""


def _describe_flakiness(details: RecoveryDetails) -> str:
    """Return a sentence that calls the failure flaky if the same build failed earlier and passes now, or else ""."""
    later = (find_later_pass(one, details.clean_results) for one in details.failed if one.verdict == "fail")
    passed = next(filter(None, later), None)
    return f" The build that passed on {format_utc_minute(passed.at)} had failed earlier, so it is flaky." if passed else ""


def _all_passed(details: RecoveryDetails) -> bool:
    """Return whether the results since a failure stopped all really passed the affected objectives.

    A result can also end a failure without passing: any pass or fail verdict ends a series of inconclusive results.
    """
    objectives: dict[str, list[str]] = {}
    for cause in details.members:
        objectives.setdefault(cause.scenario, []).append(cause.objective)
    return all(
        one.verdict == "pass" or one.objectives.get(objective) == "pass"
        for one in details.clean_results
        for objective in objectives.get(one.scenario, ())
    )


def _describe_streak(details: RecoveryDetails) -> str:
    """Describe how many results in a row have been free of the failure, such as "3 passes"."""
    passes = "1 pass" if details.streak == 1 else f"{details.streak} passes"
    return passes if _all_passed(details) else f"{format_count(details.streak, 'result')} with a pass or fail verdict"


def _build_recovery_message(details: RecoveryDetails, *, title: str, lead: str, tone: Tone) -> Message:
    """Build a message about a failure that has stopped, with the facts and links of its clean results."""
    newest, oldest = details.clean_results[0], details.clean_results[-1]
    return Message(
        title=clip_line(title, 200),
        lead=lead,
        tone=tone,
        facts=build_facts(
            (
                ("commit", abbreviate_commit(commit_of(newest))),
                ("branch", newest.subject.get("branch", "")),
                ("environment", newest.environment_class),
                ("first good", describe_result(oldest)),
            )
        ),
        links=build_links(details.routing.links, result=newest),
        cause=details.key,
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class RecoveryDetails:
    """The data from which a message about a resolved, or apparently resolved, failure is built.

    ``members``: the individual failure causes. ``clean_results``: the results without the failure, newest first, at least one.
    ``failed``: the results that had the failure. ``branch_suffix``: the branch as the title names it; empty if that is not
    needed. ``streak``: the number of consecutive clean results. ``reported_at``: when the failure was first reported.
    """

    routing: Routing
    cause: Cause
    key: str
    members: tuple[Cause, ...]
    clean_results: tuple[PastScenario, ...]
    failed: tuple[PastScenario, ...]
    branch_suffix: str
    streak: int
    reported_at: int
    flapping: bool
    environment_suffix: str = ""

    @property
    def title(self) -> str:
        """The project, the failure and where it occurred."""
        name = format_cause_name(self.cause, self.members)
        return f"{self.routing.project}: {name}{self.environment_suffix}{self.branch_suffix}"


def format_cause_name(cause: Cause, members: Sequence[Cause]) -> str:
    """Return a short name for a recurring failure, for message titles: its scenario and objective.

    If ``cause`` stands for a group of related failures, the name gives the number of scenarios in ``members`` and what they
    share.
    """
    if not cause.storm:
        return ", ".join(part for part in (cause.scenario, cause.objective) if part) or cause.words
    count = len({one.scenario for one in members if one.scenario})
    return f"{format_count(count, 'scenario')}, {cause.shared}"


def _format_title(details: CauseDetails) -> str:
    """Return the title of a failure message: the project, the cause, the branch and the kind of failure."""
    label = details.worst.cause.label
    causes = [*details.members, *(one.cause for one in details.occurrences)]
    name = format_cause_name(details.cause, causes) if details.cause.storm else format_cause_name(details.worst.cause, causes)
    subject = details.past.invocation.subject  # a pull request's ticket must differ from the default branch's
    suffix = format_branch_suffix(subject.get("branch") or subject.get("tag", ""), details.routing.nightly)
    return clip_line(f"{details.routing.project}: {name}{details.past.environment_suffix}{suffix}: {label}", 200)


def _format_lead(details: CauseDetails) -> str:
    """Return the first paragraph of a failure message, which explains the most severe occurrence."""
    occurrence = details.worst
    streak_note = (
        f" {occurrence.streak} consecutive results had neither a pass nor a fail verdict."
        if occurrence.cause.kind in UNPROVEN_KINDS and occurrence.streak > 1
        else ""
    )
    clusters = details.clusters
    size = f"Failing in {len(clusters)} clusters: {format_list(clusters)}. " if len(clusters) > 1 else ""
    return f"{size}{_as_sentence(describe_failure(occurrence.result, occurrence.cause))}{streak_note}"


def _as_sentence(text: str) -> str:
    """Capitalise a text and end it with a full stop."""
    return text[:1].upper() + text[1:] + ("" if text.endswith((".", "…")) else ".")


def _build_failure_message(details: CauseDetails, *, title: str, lead: str, mention: bool) -> Message:
    """Build a failure message with its facts, trend, reproduction command and links, optionally mentioning the owners."""
    occurrence, own = details.worst, details.since
    result, elsewhere = occurrence.result, details.load_earliest(occurrence.cause)
    # The facts name the same commits as the gate, but a bisection runs in this cluster.
    onset = find_onset(details.past, elsewhere[0], occurrence.cause, elsewhere) if elsewhere else own
    commands = (
        list_ticket_commands(result, occurrence.cause, own, details.clone)
        if details.is_ticket
        else [build_repro_command(result, occurrence.cause, details.clone)]
    )
    return Message(
        title=clip_line(title, 200),
        lead=clip_line(lead, 600),
        tone=details.tone,
        facts=build_facts(
            (
                ("commit", abbreviate_commit(commit_of(result))),
                ("branch", result.subject.get("branch", "")),
                ("tag", result.subject.get("tag", "")),
                ("environment", result.environment_class),
                ("cluster", cluster_of(result)),
                ("severity", result.severity),
                ("owner", ", ".join(list_owners(one.result for one in details.occurrences))),
                ("first bad", describe_result(onset.first_bad, relative_to=result) + ", or earlier" * (not onset.last_good)),
                ("last good", describe_last_good(onset, relative_to=result)),
                ("changed since", format_list(onset.other_changes)),
            )
        ),
        sections=(*_build_sections(details), *list_clusters("failing in", details.clusters)),
        trend=build_trend(details.past.before(occurrence.cause), occurrence.cause),
        command="\n".join(commands),
        links=build_links(details.routing.links, result=result, onset=onset),
        cause=details.key,
        mention=list_owners(one.result for one in details.occurrences) if mention else (),
    )


def _build_sections(details: CauseDetails) -> tuple[Section, ...]:
    """Return the bullet list of a failure message: one item per failure if there are several, or else one per run.

    A single failure with a single run gets no list.
    """
    ordered = sorted(details.occurrences, key=lambda one: (-severity_rank(one.result.severity), one.cause.words))
    if len(ordered) > 1:
        points = tuple(
            Point(text=f"{clip_line(one.cause.words, 120)}: {describe_failure(one.result, one.cause)}", tone=tone_of(one))
            for one in ordered
        )
        return (Section(heading=f"{format_count(len(points), 'cause')}", points=points),)
    runs = ordered[0].result.runs
    if len(runs) < 2:
        return ()
    best = clearest_run(ordered[0].result, ordered[0].cause)
    points = tuple(
        Point(
            text=f"run {run.number}: {run.verdict}, seed {run.seed}",
            tone="neutral" if run.verdict == "pass" else "bad" if run.verdict == "fail" else "unsure",
        )
        for run in sorted(runs, key=lambda run: (run is not best, run.verdict == "pass", run.number))
    )
    return (Section(heading="runs", points=points),)


def tone_of(occurrence: Occurrence) -> Tone:
    """Return the tone (colour) in which to show a failure: ``bad``, or ``unsure`` if it is neither a pass nor a fail."""
    return "unsure" if occurrence.cause.kind in UNPROVEN_KINDS else "bad"
