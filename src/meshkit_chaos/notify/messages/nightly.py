"""The notification messages for the nightly summary, dirty environments, and missing nightly runs."""

import shlex
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property

from meshkit_chaos.base.clock import format_utc_minute
from meshkit_chaos.base.formatting import format_count, format_list
from meshkit_chaos.gate.model import BLOCKED, Decision
from meshkit_chaos.gate.policy.model import Nightly
from meshkit_chaos.history.model import PastInvocation, PastScenario
from meshkit_chaos.history.views.clusters import cluster_of
from meshkit_chaos.notify.decisions.causes import Cause
from meshkit_chaos.notify.decisions.jobs import NO_JOBS, Job, ProjectJobs, describe_missing, find_missing_jobs
from meshkit_chaos.notify.decisions.recurrence import causes_of, find_later_pass
from meshkit_chaos.notify.messages.content import Link, Message, Point, Section
from meshkit_chaos.notify.messages.parts import (
    VERDICT_TONES,
    abbreviate_commit,
    build_facts,
    build_links,
    clip_line,
    commit_of,
    describe_failure,
    fill_url_template,
    list_clusters,
    list_owners,
)
from meshkit_chaos.notify.routes.matching import severity_rank
from meshkit_chaos.notify.routes.model import Routing
from meshkit_chaos.report.labels import VERDICT_LABELS, count_verdicts
from meshkit_chaos.verdict.model import VerdictName


@dataclass(frozen=True, kw_only=True)
class NightResults:
    """All invocations of one nightly run on one branch, oldest first, with their results.

    ``day`` is the ISO date of the morning on which the night ends. ``earlier``: results of the previous nightly run,
    whose jobs are expected again. ``decision``: the gate's decision on the tested commit, if it is known.
    """

    day: str
    invocations: tuple[PastInvocation, ...]
    results: tuple[PastScenario, ...]
    jobs: ProjectJobs = NO_JOBS
    earlier: tuple[PastScenario, ...] = ()
    decision: Decision | None = None

    @cached_property
    def valid_results(self) -> tuple[PastScenario, ...]:
        """The nightly run's scenario results, without those that users marked invalid."""
        return tuple(one for one in self.results if one.counts)

    @cached_property
    def verdicts(self) -> dict[str, VerdictName]:
        """The worst verdict of each scenario in the nightly run. A later pass does not undo an earlier failure."""
        found: dict[str, VerdictName] = {}
        for result in self.valid_results:
            found[result.scenario] = combine_verdicts(
                [result.verdict, *([found[result.scenario]] if result.scenario in found else [])]
            )
        return found

    @property
    def verdict(self) -> VerdictName:
        """The overall verdict of the nightly run, which combines those of its scenarios and its invocations.

        An invocation with a result that a user marked invalid counts as inconclusive.
        """
        if not self.verdicts:
            return "inconclusive"
        invalidated = {one.invocation for one in self.results if not one.counts}
        invocation_verdicts: list[VerdictName] = [
            "inconclusive" if one.invocation in invalidated else one.verdict for one in self.invocations
        ]
        return combine_verdicts([*self.verdicts.values(), *invocation_verdicts])

    @cached_property
    def missing_jobs(self) -> set[Job]:
        """The jobs that should have run, and have no result so far."""
        return find_missing_jobs(self.jobs, self.results, self.earlier)

    def place_of(self, result: PastScenario) -> str:
        """Return a result's cluster, or its environment if the project lists several, or an empty string."""
        return cluster_of(result) or (self.jobs.job_of(result).environment if len(self.jobs.environments) > 1 else "")

    @property
    def failing_clusters(self) -> list[str]:
        """The clusters in which a scenario did not pass."""
        return sorted({cluster_of(one) for one in self.valid_results if one.verdict != "pass"} - {""})

    @property
    def dirty(self) -> tuple[PastScenario, ...]:
        """The nightly run's scenario results that left their environment dirty (not restored after the faults)."""
        return tuple(one for one in self.results if one.environment == "dirty")


def combine_verdicts(verdicts: Iterable[VerdictName]) -> VerdictName:
    """Return ``fail`` if any verdict is a fail, the common verdict if all agree, and otherwise ``inconclusive``."""
    distinct = set(verdicts)
    if "fail" in distinct:
        return "fail"
    if distinct == {"pass"}:
        return "pass"
    return distinct.pop() if len(distinct) == 1 else "inconclusive"


PreviousNight = Mapping[str, tuple[PastScenario, ...]]
"""The results of each scenario in the previous nightly run, where they are known."""


def build_summary_message(
    routing: Routing, night: NightResults, *, previous: PreviousNight, branch_suffix: str = ""
) -> Message:
    """Build the summary message of a nightly run. ``branch_suffix`` names a non-default branch in the title."""
    newest = night.invocations[-1]
    tally = count_verdicts(night.verdicts.values())
    bad = [name for name, verdict in night.verdicts.items() if verdict != "pass"]
    lacking = describe_missing(night.jobs, night.results, night.missing_jobs)
    total = format_count(len(night.verdicts), "scenario")
    if not night.verdicts:
        title = "no scenario was evaluated"
    elif bad:
        title = f"{len(bad)} of {total} did not pass"
    elif lacking:
        title = f"{total} passed"
    else:
        title = f"all {total} passed" if night.verdict == "pass" else f"{total} passed, but the run is incomplete"
    tone = VERDICT_TONES[night.verdict]
    if lacking:
        title = f"{title}; no result from {lacking} so far"
        tone = VERDICT_TONES[combine_verdicts([night.verdict, "inconclusive"])]
    lead = ", ".join(f"{count} {VERDICT_LABELS[verdict].lower()}" for verdict, count in tally) or newest.sentence
    if night.verdicts and night.verdict != "pass" and not bad:
        lead = f"{lead}; {'; '.join(dict.fromkeys(one.sentence for one in night.invocations if one.verdict != 'pass'))}"
    if (decision := night.decision) is not None:
        title = f"{title}; the gate is {'open' if decision.open else 'closed'}"
    if decision is not None and not decision.open:
        lead = f"{lead}. {decision.sentence.rstrip('.')}"
        tone = "bad" if decision.exit_code == BLOCKED or tone == "bad" else "unsure"
    return Message(
        title=clip_line(f"{routing.project}, nightly run of {night.day}{branch_suffix}: {title}", 200),
        lead=clip_line(f"{lead}.", 600),
        tone="bad" if night.dirty else tone,
        facts=build_facts(
            (
                (
                    "commit",
                    format_list(dict.fromkeys(abbreviate_commit(one.subject.get("commit", "")) for one in night.invocations)),
                ),
                ("branch", newest.subject.get("branch", "")),
                (
                    "environment",
                    format_list(dict.fromkeys(one.environment_class for one in night.results if one.environment_class)),
                ),
                ("invocations", str(len(night.invocations)) if len(night.invocations) > 1 else ""),
            )
        ),
        sections=(*_build_sections(night, previous), *list_clusters("did not pass in", night.failing_clusters)),
        links=build_links(routing.links, result=night.results[-1]) if night.results else (),
    )


def _build_sections(night: NightResults, previous: PreviousNight) -> Iterable[Section]:
    """Return the bullet lists of the nightly summary message, omitting empty ones.

    They list the scenarios that left their environment dirty, failed, neither passed nor failed, passed again, were flaky, or
    were marked invalid.
    """
    ordered = sorted(night.valid_results, key=lambda one: (-severity_rank(one.severity), one.scenario, one.at))
    bad = _group_by_causes(one for one in ordered if one.verdict != "pass")
    groups: tuple[tuple[str, list[Point]], ...] = (
        (
            "left dirty",
            [
                Point(text=f"{one.scenario}{_format_places([one], night)}: {one.environment_class}", tone="bad")
                for one in night.dirty
            ],
        ),
        ("failed", [_failure_point(same, night, previous) for same in bad if same[0].verdict == "fail"]),
        ("neither passed nor failed", [_failure_point(same, night, previous) for same in bad if same[0].verdict != "fail"]),
        ("passed again", [_passed_again_point(name, night, previous) for name in sorted(_find_passing_again(night, previous))]),
        ("flaky: passed, but some runs failed", [_flaky_point(one) for one in ordered if one.verdict == "pass" and one.flaky]),
        ("marked invalid", [_invalidated_point(one) for one in night.results if not one.counts]),
    )
    return (Section(heading=heading, points=tuple(points)) for heading, points in groups if points)


def _group_by_causes(results: Iterable[PastScenario]) -> list[list[PastScenario]]:
    """Group results from different clusters that failed in the same way, so that they share a line of the summary."""
    groups: dict[object, list[PastScenario]] = {}
    for result in results:
        groups.setdefault((causes_of(result), "" if cluster_of(result) else result.invocation), []).append(result)
    return list(groups.values())


def _format_places(results: Sequence[PastScenario], night: NightResults) -> str:
    """Return " in A and B" for the clusters or environments of these results, or "" if there is only one place."""
    places = sorted(set(map(night.place_of, results)) - {""})
    return f" in {format_list(places)}" if places else ""


def _describe_previous_night(results: Sequence[PastScenario], night: NightResults, previous: PreviousNight) -> str:
    """Return a suffix with the scenario's previous verdict. A pass counts only in the places of these results."""
    earlier = previous.get(results[0].scenario, ())
    if not earlier:
        return ""
    verdict = combine_verdicts(one.verdict for one in earlier)
    if verdict == "pass":
        tested = {night.place_of(one) for one in earlier}
        return " (previous nightly run: pass)" if tested.issuperset(map(night.place_of, results)) else ""
    where = _format_places([one for one in earlier if one.verdict == verdict], night)
    # Only a few results were read, so there may be more places.
    return f" (previous nightly run: {VERDICT_LABELS[verdict].lower()}{where and f', at least{where}'})"


def _failure_point(results: Sequence[PastScenario], night: NightResults, previous: PreviousNight) -> Point:
    """Return the nightly summary's bullet point for results with the same failure, noting the previous run's verdict."""
    result = results[0]
    note = _describe_previous_night(results, night, previous)
    later = find_later_pass(result, [other for other in night.valid_results if other.scenario == result.scenario])
    note += f"; the same build passed on {format_utc_minute(later.at)}" if later else ""
    if len({one.subject.get("commit") for one in night.invocations}) > 1 and (commit := result.subject.get("commit")):
        note = f"; commit {abbreviate_commit(commit)}{note}"
    causes = causes_of(result)
    text = "; ".join(dict.fromkeys(describe_failure(result, cause) for cause in causes))
    return Point(
        text=clip_line(f"{result.scenario}{_format_places(results, night)}: {text}{note}"), tone=VERDICT_TONES[result.verdict]
    )


def _find_passing_again(night: NightResults, previous: PreviousNight) -> Iterable[str]:
    """Return the scenarios that pass in this nightly run but did not in the previous one.

    A scenario is left out unless it ran in every cluster and environment in which it did not pass.
    """
    tested = {(one.scenario, night.jobs.job_of(one).place) for one in night.valid_results}
    for name, verdict in night.verdicts.items():
        failed = {night.jobs.job_of(one) for one in previous.get(name, ()) if one.verdict != "pass"}
        if (
            verdict == "pass"
            and failed
            and all((name, job.place) in tested and job not in night.missing_jobs for job in failed)
        ):
            yield name


def _passed_again_point(scenario: str, night: NightResults, previous: PreviousNight) -> Point:
    """Return the nightly summary's bullet point for a scenario that passes again.

    If the same build did not pass before, the text notes that, because then nothing was fixed.
    """
    current = [one for one in night.valid_results if one.scenario == scenario]
    same = any(find_later_pass(one, current) for one in previous[scenario] if one.verdict != "pass")
    return Point(
        text=f"{scenario}: the same build as in the previous nightly run" if same else scenario,
        tone="unsure" if same else "good",
    )


def _flaky_point(result: PastScenario) -> Point:
    """Return the summary item for a scenario that passed although some of its runs failed."""
    return Point(text=clip_line(f"{result.scenario}: {result.sentence}"), tone="unsure")


def _invalidated_point(result: PastScenario) -> Point:
    """Return the summary item for a result that a user marked invalid, with the reasons."""
    reasons = format_list(dict.fromkeys(run.invalidated for run in result.runs if run.invalidated))
    return Point(text=clip_line(f"{result.scenario} ({result.verdict}): {reasons}"), tone="unsure")


def build_dirty_message(routing: Routing, cause: Cause, results: Sequence[PastScenario], *, key: str, suffix: str) -> Message:
    """Build the message that a rollback could not be verified, so the environment is dirty and rejects further runs."""
    first = results[0]
    place = cause.shared or cause.environment_class or "unknown environment class"
    return Message(
        title=clip_line(f"{routing.project}: an environment was left dirty: {place}{suffix}", 200),
        lead=clip_line(
            f"The rollback after {format_list(one.scenario for one in results)} could not be verified. Unless the environment "
            "was torn down, faults may still be active, and it rejects further runs until you recover it."
        ),
        tone="bad",
        facts=build_facts(
            (
                ("environment", cause.environment_class),
                ("invocation", first.invocation),
                ("commit", abbreviate_commit(commit_of(first))),
                ("at", format_utc_minute(first.at)),
                ("owner", ", ".join(list_owners(results))),
            )
        ),
        command=f"meshkit-chaos recover {shlex.quote(first.context.out)}" if first.context.out else "meshkit-chaos recover",
        command_label="To restore the environment, on the machine that ran it",
        links=build_links(routing.links, result=first),
        cause=key,
        mention=list_owners(results),
    )


def build_clean_again_message(
    routing: Routing, cause: Cause, result: PastScenario, *, key: str, suffix: str, reported_at: int
) -> Message:
    """Build the message that an environment that was left dirty is clean again: a later run's rollback was verified."""
    return Message(
        title=clip_line(
            f"Recovered: {routing.project}: {cause.shared or cause.environment_class or 'an environment'}{suffix} is clean", 200
        ),
        lead=clip_line(
            f"{result.scenario} was rolled back and verified on {format_utc_minute(result.at)}. First reported on "
            f"{format_utc_minute(reported_at)}."
        ),
        tone="good",
        facts=build_facts((("environment", cause.environment_class), ("invocation", result.invocation))),
        links=build_links(routing.links, result=result),
        cause=key,
    )


def build_nightly_missing_message(
    routing: Routing,
    cause: Cause,
    nightly: Nightly,
    *,
    expected: int,
    newest: PastInvocation | None,
    silent: Sequence[str] = (),
) -> Message:
    """Build the message that a scheduled nightly run is missing, entirely or only in the ``silent`` clusters."""
    last_run = (
        f"The last nightly run reported on {format_utc_minute(newest.at)}." if newest else "No nightly run has ever reported."
    )
    where = f" in {format_list(silent)}" if silent else ""
    detail = "Other clusters reported." if silent else f"{last_run} There are no results for this night."
    labels = ", ".join(f"{key}={value}" for key, value in nightly.subject.items())
    return Message(
        title=clip_line(f"{routing.project}: the nightly run of {format_utc_minute(expected)} is missing{where}", 200),
        lead=clip_line(f"No results arrived within {nightly.grace} of the scheduled time{where}. {detail}"),
        tone="unsure",
        facts=build_facts((("schedule", f"{nightly.cron} ({nightly.timezone})"), ("subject", labels))),
        sections=list_clusters("missing in", silent),
        links=dashboard_links(routing),
        cause=cause.key,
    )


def build_nightly_resumed_message(routing: Routing, cause: Cause, newest: PastInvocation, *, reported_at: int) -> Message:
    """Build the message that the nightly run is reporting again. It is neutral, because the run may still fail."""
    return Message(
        title=clip_line(f"{routing.project}: the nightly run is reporting again", 200),
        lead=clip_line(
            f"{newest.invocation} started on {format_utc_minute(newest.at)}. The first missing run was reported on "
            f"{format_utc_minute(reported_at)}."
        ),
        tone="neutral",
        facts=build_facts(
            (
                ("verdict", VERDICT_LABELS[newest.verdict].lower()),
                ("commit", abbreviate_commit(newest.subject.get("commit", ""))),
            )
        ),
        links=dashboard_links(routing),
        cause=cause.key,
    )


def dashboard_links(routing: Routing) -> tuple[Link, ...]:
    """Return a link to the dashboard, or no links if none is configured."""
    url = fill_url_template(routing.links.dashboard)
    return (Link(text="all runs", url=url),) if url else ()
