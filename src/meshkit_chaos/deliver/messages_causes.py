"""The notification messages about a failure cause: it started, continues, changed, or is resolved."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from meshkit_chaos.clock import minute
from meshkit_chaos.deliver.branches import place_of
from meshkit_chaos.deliver.cause import UNPROVEN, WORDS, Cause
from meshkit_chaos.deliver.cause_history import CauseHistory, Occurrence, Since, passed_since, shows, since
from meshkit_chaos.deliver.message import Message, Point, Section, Tone
from meshkit_chaos.deliver.message_parts import (
    clearest_run,
    command,
    commit_of,
    facts,
    last_good,
    line,
    links,
    owners,
    seen,
    short,
    trend,
    why,
)
from meshkit_chaos.deliver.routing import weight
from meshkit_chaos.deliver.settings import Routing
from meshkit_chaos.history.clusters import cluster_of
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.judge.phrases import counted, listed, say


@dataclass(frozen=True, slots=True, kw_only=True)
class CauseDetails:
    """The data from which a message about a failure cause is built.

    ``cause`` and ``key`` are the thread's, and each message contains the key. ``occurrences``: the failures in this invocation,
    at least one. ``members``: the causes of a storm that were reported earlier.
    """

    routing: Routing
    around: CauseHistory
    cause: Cause
    key: str
    occurrences: tuple[Occurrence, ...]
    members: tuple[Cause, ...] = ()

    @property
    def worst(self) -> Occurrence:
        """The occurrence of the failure whose scenario has the highest severity."""
        return min(self.occurrences, key=lambda one: (-weight(one.result.severity), one.cause.words))

    @property
    def tone(self) -> Tone:
        """The message's tone: ``unsure`` if no occurrence proves a failure, and otherwise ``bad``."""
        return "unsure" if all(one.cause.kind in UNPROVEN for one in self.occurrences) else "bad"

    @property
    def since(self) -> Since:
        """The first bad and last good result of the most severe occurrence."""
        occurrence = self.worst
        return since(self.around.before(occurrence.cause), occurrence.result, occurrence.cause)


def first_failure(details: CauseDetails, *, reopened: int, loud: bool = True) -> Message:
    """Build the message for a failure that occurs for the first time, or returns after it was resolved."""
    again = f" This failure had been resolved, and has returned {counted(reopened, 'time')}." if reopened else ""
    return _message(details, title=_title(details), lead=_lead(details) + again, loud=loud)


def still_failing(details: CauseDetails, *, begun: int, first: int) -> Message:
    """Build the reminder that a failure continues.

    ``reported_at`` is when it was first reported, and ``failed_at`` is the time of that result (both wall-clock ns).
    """
    cause = details.worst.cause
    since_then = [one for one in details.around.evidence(cause, details.around.branch) if one.at >= first]
    bad = sum(shows(one, cause) for one in since_then)
    lead = (
        f"First reported on {minute(begun)}, and seen in {bad} of {counted(len(since_then), 'result')} since then. "
        f"{_lead(details)}"
    )
    return _message(details, title=f"Still failing: {_title(details)}", lead=lead, loud=False)


def changed(details: CauseDetails, *, before: Sequence[Cause]) -> Message:
    """Build the message that a failure now has other causes than the ``previous`` ones that were reported."""
    was = listed(line(one.words, 100) for one in before if not one.storm)
    if details.cause.storm:
        count, again = len(details.occurrences), all(one.cause in before for one in details.occurrences)
        which = f"{counted(count, 'scenario')} failing again" if again else counted(count, "more scenario")
        title = f"{details.routing.project}: {which}, {details.cause.shared}"
        return _message(details, title=title, lead=f"{_lead(details)} Previously: {was}.", loud=False)
    return _message(details, title=f"Changed: {_title(details)}", lead=f"{_lead(details)} Previously: {was}.", loud=False)


def recovered(details: RecoveryDetails) -> Message:
    """Build the message that a failure is resolved, after enough consecutive clean results."""
    often = " This failure has returned too often for its ticket to be closed automatically." if details.flapping else ""
    note = f"{_raised_limit(details) or _unsteady(details)}{often}"
    lead = f"{_row(details)} in a row since {seen(details.row[-1])}; first reported on {minute(details.begun)}.{note}"
    title = f"Recovered: {details.routing.project}: {named(details.cause, details.members)}{details.place}"
    return _over(details, title=title, lead=lead, tone="good" if _all_passed(details) else "neutral")


def clean_so_far(details: RecoveryDetails, *, needed: int) -> Message:
    """Build the reminder for a failure that has stopped, but has fewer than the ``needed`` consecutive passes."""
    begun = f"First reported on {minute(details.begun)}."
    lead = (
        f"{_row(details)} in a row since {seen(details.row[-1])}; {needed} are needed to resolve the failure. "
        f"{begun}{_unsteady(details)}"
    )
    title = f"Passing so far: {details.routing.project}: {named(details.cause, details.members)}{details.place}"
    return _over(details, title=title, lead=lead, tone="unsure")


def _raised_limit(details: RecoveryDetails) -> str:
    """Return a warning if the newest result passed only because the objective's limit was raised, and otherwise ""."""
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
            for results in (details.failed, details.row)
        )
        if before and now and (old := before[0].limit) and (new := now[0].limit) and old < (now[0].lo or 0) <= new:
            return (
                f" The limit of {cause.objective} was raised from {say(old)} to {say(new)}, and the old limit is still "
                "exceeded."
            )
    return ""


def _unsteady(details: RecoveryDetails) -> str:
    """Return a sentence if the build that now passes had failed earlier, so nothing was fixed, and otherwise ""."""
    passed = next((later for one in details.failed if (later := passed_since(one, details.row)) is not None), None)
    return f" The build that passed on {minute(passed.at)} had failed earlier, so it is flaky." if passed else ""


def _all_passed(details: RecoveryDetails) -> bool:
    """Return whether every result of the clean streak passed the affected objectives, rather than just had a verdict."""
    objectives: dict[str, list[str]] = {}
    for cause in details.members:
        objectives.setdefault(cause.scenario, []).append(cause.objective)
    return all(
        one.verdict == "pass" or one.objectives.get(objective) == "pass"
        for one in details.row
        for objective in objectives.get(one.scenario, ())
    )


def _row(details: RecoveryDetails) -> str:
    """Describe the length of the clean streak, such as "3 passes"."""
    passes = "1 pass" if details.clean == 1 else f"{details.clean} passes"
    return passes if _all_passed(details) else f"{counted(details.clean, 'result')} with a pass or fail verdict"


def _over(details: RecoveryDetails, *, title: str, lead: str, tone: Tone) -> Message:
    """Build a message about a failure that has stopped, with the facts and links of its clean results."""
    newest, oldest = details.row[0], details.row[-1]
    return Message(
        title=line(title, 200),
        lead=lead,
        tone=tone,
        facts=facts(
            (
                ("commit", short(commit_of(newest))),
                ("branch", newest.subject.get("branch", "")),
                ("environment", newest.environment_class),
                ("first good", seen(oldest)),
            )
        ),
        links=links(details.routing.links, result=newest),
        cause=details.key,
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class RecoveryDetails:
    """The data from which a message about a resolved, or apparently resolved, failure is built.

    ``clean_results``: newest first, at least one. ``failed``: the results that had the failure. ``branch_suffix``: the branch
    as the title names it; empty if that is not needed. ``streak``: the number of consecutive clean results. ``reported_at``:
    when the failure was first reported.
    """

    routing: Routing
    cause: Cause
    key: str
    members: tuple[Cause, ...]
    row: tuple[PastScenario, ...]
    failed: tuple[PastScenario, ...]
    place: str
    clean: int
    begun: int
    flapping: bool


def named(cause: Cause, members: Sequence[Cause]) -> str:
    """Name a failure cause by its scenario and objective, or a storm by its size and what its ``members`` share."""
    if not cause.storm:
        return ", ".join(part for part in (cause.scenario, cause.objective) if part) or cause.words
    count = len({one.scenario for one in members if one.scenario})
    return f"{counted(count, 'scenario')}, one cause: {cause.shared}"


def _title(details: CauseDetails) -> str:
    """Return the title of a failure message: the project, the cause, the branch and the kind of failure."""
    kind = details.worst.cause.kind
    causes = [*details.members, *(one.cause for one in details.occurrences)]
    about = named(details.cause, causes) if details.cause.storm else named(details.worst.cause, causes)
    place = place_of(details.around.branch, details.routing.nightly)
    return line(f"{details.routing.project}: {about}{place}: {WORDS[kind]}", 200)


def _lead(details: CauseDetails) -> str:
    """Return the first paragraph of a failure message, which explains the most severe occurrence."""
    occurrence = details.worst
    row = (
        f" {occurrence.row} consecutive results had neither a pass nor a fail verdict."
        if occurrence.cause.kind in UNPROVEN and occurrence.row > 1
        else ""
    )
    return f"{_sentence(why(occurrence.result, occurrence.cause))}{row}"


def _sentence(text: str) -> str:
    """Capitalise a text and end it with a full stop."""
    return text[:1].upper() + text[1:] + ("" if text.endswith((".", "…")) else ".")


def _message(details: CauseDetails, *, title: str, lead: str, loud: bool) -> Message:
    """Build a failure message with its facts, trend, reproduction command and links, optionally mentioning the owners."""
    occurrence, found = details.worst, details.since
    result = occurrence.result
    return Message(
        title=line(title, 200),
        lead=line(lead, 600),
        tone=details.tone,
        facts=facts(
            (
                ("commit", short(commit_of(result))),
                ("branch", result.subject.get("branch", "")),
                ("tag", result.subject.get("tag", "")),
                ("environment", result.environment_class),
                ("cluster", cluster_of(result)),
                ("severity", result.severity),
                ("owner", ", ".join(owners(one.result for one in details.occurrences))),
                ("first bad", seen(found.first_bad, beside=result)),
                ("last good", last_good(found, beside=result)),
                ("changed since", listed(found.besides)),
            )
        ),
        sections=_sections(details),
        trend=trend(details.around.before(occurrence.cause), occurrence.cause),
        command=command(result, occurrence.cause),
        links=links(details.routing.links, result=result, found=found),
        cause=details.key,
        mention=owners(one.result for one in details.occurrences) if loud else (),
    )


def _sections(details: CauseDetails) -> tuple[Section, ...]:
    """Return the list in a failure message: each cause if there are several, or else each run if there are several."""
    ordered = sorted(details.occurrences, key=lambda one: (-weight(one.result.severity), one.cause.words))
    if len(ordered) > 1:
        points = tuple(
            Point(text=f"{line(one.cause.words, 120)}: {why(one.result, one.cause)}", tone=tone_of(one)) for one in ordered
        )
        return (Section(heading=f"{counted(len(points), 'cause')}", points=points),)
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
    """Return ``unsure`` for an occurrence that proves nothing, and ``bad`` for a real failure."""
    return "unsure" if occurrence.cause.kind in UNPROVEN else "bad"
