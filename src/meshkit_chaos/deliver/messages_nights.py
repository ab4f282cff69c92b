"""The notification messages for the nightly summary, dirty environments, and missing nightly runs."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property

from meshkit_chaos.clock import minute
from meshkit_chaos.deliver.cause import Cause
from meshkit_chaos.deliver.cause_history import causes_of, passed_since
from meshkit_chaos.deliver.message import Link, Message, Point, Section
from meshkit_chaos.deliver.message_parts import TONES, commit_of, facts, filled, line, links, owners, short, why
from meshkit_chaos.deliver.routing import weight
from meshkit_chaos.deliver.settings import Routing
from meshkit_chaos.gate.policy import Nightly
from meshkit_chaos.history.clusters import cluster_of
from meshkit_chaos.history.model import PastInvocation, PastScenario
from meshkit_chaos.judge.phrases import counted, listed
from meshkit_chaos.judge.verdict import VerdictName
from meshkit_chaos.report.wording import WORD, counts


@dataclass(frozen=True, kw_only=True)
class NightResults:
    """All invocations of one night and branch, oldest first, with their results. ``day`` is the date of the morning."""

    day: str
    invocations: tuple[PastInvocation, ...]
    results: tuple[PastScenario, ...]

    @cached_property
    def counting(self) -> tuple[PastScenario, ...]:
        """The night's results, without those that users invalidated."""
        return tuple(one for one in self.results if one.counts)

    @cached_property
    def verdicts(self) -> dict[str, VerdictName]:
        """The worst verdict of each scenario during the night. A later pass does not undo an earlier failure."""
        found: dict[str, VerdictName] = {}
        for one in self.counting:
            found[one.scenario] = joined([one.verdict, *([found[one.scenario]] if one.scenario in found else [])])
        return found

    @property
    def verdict(self) -> VerdictName:
        """The overall verdict of the night, which combines those of its scenarios and its invocations.

        An invocation with a result that a user invalidated counts as inconclusive.
        """
        if not self.verdicts:
            return "inconclusive"
        aside = {one.invocation for one in self.results if not one.counts}
        own: list[VerdictName] = ["inconclusive" if one.invocation in aside else one.verdict for one in self.invocations]
        return joined([*self.verdicts.values(), *own])

    @property
    def missing_shards(self) -> tuple[str, ...]:
        """The shards, such as ``2/3``, that have no result in an environment where another shard has one."""
        arrived: dict[tuple[str, str, str, int], set[str]] = {}
        for one in self.results:
            if (parts := one.context.shard.partition("/")[2]).isdecimal():
                arrived.setdefault((cluster_of(one), one.context.file, one.context.environment, int(parts)), set()).add(
                    one.context.shard
                )
        expected = ((f"{number}/{key[-1]}", shards) for key, shards in arrived.items() for number in range(1, key[-1] + 1))
        return tuple(dict.fromkeys(shard for shard, shards in expected if shard not in shards))

    @property
    def dirty(self) -> tuple[PastScenario, ...]:
        """The night's results that left their environment dirty."""
        return tuple(one for one in self.results if one.environment == "dirty")


def joined(verdicts: Iterable[VerdictName]) -> VerdictName:
    """Return ``fail`` if any verdict is a fail, the common verdict if all agree, and otherwise ``inconclusive``."""
    known = set(verdicts)
    if "fail" in known:
        return "fail"
    if known == {"pass"}:
        return "pass"
    return known.pop() if len(known) == 1 else "inconclusive"


Before = Mapping[str, tuple[PastScenario, ...]]
"""The results of each scenario in the previous nightly run, where they are known."""


def summary(routing: Routing, night: NightResults, *, before: Before, place: str = "") -> Message:
    """Build the summary message of a nightly run. ``branch_suffix`` names a non-default branch in the title."""
    newest = night.invocations[-1]
    tally = counts(night.verdicts.values())
    bad = [name for name, verdict in night.verdicts.items() if verdict != "pass"]
    awaited = sorted({cluster for name in night.verdicts for cluster in _awaited_clusters(name, night, before)})
    lacking = [f"{noun} {listed(names)}" for noun, names in (("shard", night.missing_shards), ("cluster", awaited)) if names]
    total = counted(len(night.verdicts), "scenario")
    if not night.verdicts:
        title = "no scenario was evaluated"
    elif bad:
        title = f"{len(bad)} of {total} did not pass"
    elif lacking:
        title = f"{total} passed"
    else:
        title = f"all {total} passed" if night.verdict == "pass" else f"{total} passed, but the run is incomplete"
    tone = TONES[night.verdict]
    if lacking:
        title = f"{title}; no result from {' or '.join(lacking)} so far"
        tone = TONES[joined([night.verdict, "inconclusive"])]
    lead = ", ".join(f"{count} {WORD[verdict].lower()}" for verdict, count in tally) or newest.sentence
    if night.verdicts and night.verdict != "pass" and not bad:
        lead = f"{lead}; {'; '.join(dict.fromkeys(one.sentence for one in night.invocations if one.verdict != 'pass'))}"
    return Message(
        title=line(f"{routing.project}, nightly run of {night.day}{place}: {title}", 200),
        lead=line(f"{lead}.", 600),
        tone="bad" if night.dirty else tone,
        facts=facts(
            (
                ("commit", listed(dict.fromkeys(short(one.subject.get("commit", "")) for one in night.invocations))),
                ("branch", newest.subject.get("branch", "")),
                ("environment", listed(dict.fromkeys(one.environment_class for one in night.results if one.environment_class))),
                ("invocations", str(len(night.invocations)) if len(night.invocations) > 1 else ""),
            )
        ),
        sections=tuple(_sections(night, before)),
        links=links(routing.links, result=night.results[-1]) if night.results else (),
    )


def _sections(night: NightResults, before: Before) -> Iterable[Section]:
    """Return the lists of the nightly summary: dirty, failed, unproven, passing again, flaky and invalidated results."""
    ordered = sorted(night.counting, key=lambda one: (-weight(one.severity), one.scenario, one.at))
    bad = _alike(one for one in ordered if one.verdict != "pass")
    groups: tuple[tuple[str, list[Point]], ...] = (
        (
            "left dirty",
            [Point(text=f"{one.scenario}{_where([one])}: {one.environment_class}", tone="bad") for one in night.dirty],
        ),
        ("failed", [_point(same, night, before) for same in bad if same[0].verdict == "fail"]),
        ("neither passed nor failed", [_point(same, night, before) for same in bad if same[0].verdict != "fail"]),
        ("passed again", [_passed_again(name, night, before) for name in sorted(_again(night, before))]),
        ("flaky: passed, but some runs failed", [_flaky(one) for one in ordered if one.verdict == "pass" and one.flaky]),
        ("marked invalid", [_aside(one) for one in night.results if not one.counts]),
    )
    return (Section(heading=heading, points=tuple(points)) for heading, points in groups if points)


def _alike(results: Iterable[PastScenario]) -> list[list[PastScenario]]:
    """Group the results of different clusters that have the same failure causes, so that they share a line."""
    found: dict[object, list[PastScenario]] = {}
    for one in results:
        found.setdefault((causes_of(one), "" if cluster_of(one) else one.invocation), []).append(one)
    return list(found.values())


def _where(results: Sequence[PastScenario]) -> str:
    """Return " in A and B" for the clusters of these results, or "" if they have none."""
    clusters = sorted(set(map(cluster_of, results)) - {""})
    return f" in {listed(clusters)}" if clusters else ""


def _such_as(results: Sequence[PastScenario]) -> str:
    """Return ", at least in A and B" for these results' clusters. Only a few results were read, so there may be more."""
    return f", at least{where}" if (where := _where(results)) else ""


def _stood(before: Before, scenario: str) -> VerdictName | None:
    """Return a scenario's verdict in the previous nightly run, or None if it is unknown."""
    return joined(one.verdict for one in before[scenario]) if scenario in before else None


def _point(alike: Sequence[PastScenario], night: NightResults, before: Before) -> Point:
    """Return the summary item for results with the same failure, compared with the previous nightly run."""
    one = alike[0]
    known = _stood(before, one.scenario)
    then = [other for other in before.get(one.scenario, ()) if other.verdict == known != "pass"]
    new = "" if known is None else f" (previous nightly run: {WORD[known].lower()}{_such_as(then)})"
    later = passed_since(one, [other for other in night.counting if other.scenario == one.scenario])
    new += f"; the same build passed on {minute(later.at)}" if later else ""
    causes = causes_of(one)
    text = "; ".join(dict.fromkeys(why(one, cause) for cause in causes))
    return Point(text=line(f"{one.scenario}{_where(alike)}: {text}{new}"), tone=TONES[one.verdict])


def _again(night: NightResults, before: Before) -> Iterable[str]:
    """Return the scenarios that pass after not passing the previous night, unless a cluster has yet to report."""
    passed = (name for name, verdict in night.verdicts.items() if verdict == "pass")
    return (
        name for name in passed if _stood(before, name) not in (None, "pass") and not _awaited_clusters(name, night, before)
    )


def _awaited_clusters(name: str, night: NightResults, before: Before) -> set[str]:
    """Return the clusters in which a scenario did not pass the previous night, and has no result yet."""
    reported = {cluster_of(one) for one in night.counting if one.scenario == name}
    return {cluster_of(one) for one in before.get(name, ()) if one.verdict != "pass"} - reported - {""}


def _passed_again(name: str, night: NightResults, before: Before) -> Point:
    """Return the summary item for a scenario that passes again, noting if the build is the same, so nothing was fixed."""
    now = [one for one in night.counting if one.scenario == name]
    same = any(passed_since(one, now) for one in before[name] if one.verdict != "pass")
    return Point(
        text=f"{name}: the same build as in the previous nightly run" if same else name, tone="unsure" if same else "good"
    )


def _flaky(one: PastScenario) -> Point:
    """Return the summary item for a scenario that passed although some of its runs failed."""
    return Point(text=line(f"{one.scenario}: {one.sentence}"), tone="unsure")


def _aside(one: PastScenario) -> Point:
    """Return the summary item for a result that a user marked invalid, with the reasons."""
    reasons = listed(dict.fromkeys(run.invalidated for run in one.runs if run.invalidated))
    return Point(text=line(f"{one.scenario} ({one.verdict}): {reasons}"), tone="unsure")


def left_dirty(routing: Routing, cause: Cause, results: Sequence[PastScenario]) -> Message:
    """Build the message that a rollback could not be verified, so the environment is dirty and rejects further runs."""
    first = results[0]
    place = cause.shared or cause.environment_class or "unknown environment class"
    return Message(
        title=line(f"{routing.project}: an environment was left dirty: {place}", 200),
        lead=line(
            f"The rollback after {listed(one.scenario for one in results)} could not be verified. Further runs in this "
            "environment are rejected until you recover it."
        ),
        tone="bad",
        facts=facts(
            (
                ("environment", cause.environment_class),
                ("invocation", first.invocation),
                ("commit", short(commit_of(first))),
                ("at", minute(first.at)),
                ("owner", ", ".join(owners(results))),
            )
        ),
        command="meshkit-chaos recover",
        links=links(routing.links, result=first),
        cause=cause.key,
        mention=owners(results),
    )


def clean_again(routing: Routing, cause: Cause, result: PastScenario, *, begun: int) -> Message:
    """Build the message that a later run verifiably left an environment of the dirty class clean."""
    return Message(
        title=line(
            f"Recovered: {routing.project}: {cause.shared or cause.environment_class or 'an environment'} is clean", 200
        ),
        lead=line(f"{result.scenario} was rolled back and verified on {minute(result.at)}. First reported on {minute(begun)}."),
        tone="good",
        facts=facts((("environment", cause.environment_class), ("invocation", result.invocation))),
        links=links(routing.links, result=result),
        cause=cause.key,
    )


def nightly_missing(
    routing: Routing,
    cause: Cause,
    nightly: Nightly,
    *,
    expected: int,
    newest: PastInvocation | None,
    silent: Sequence[str] = (),
) -> Message:
    """Build the message that a scheduled nightly run is missing, entirely or only in the ``silent`` clusters."""
    seen = f"The last nightly run reported on {minute(newest.at)}." if newest else "No nightly run has ever reported."
    where = f" in {listed(silent)}" if silent else ""
    known = "Other clusters reported." if silent else f"{seen} There are no results for this night."
    asked = ", ".join(f"{key}={value}" for key, value in nightly.subject.items())
    return Message(
        title=line(f"{routing.project}: the nightly run of {minute(expected)} is missing{where}", 200),
        lead=line(f"No results arrived within {nightly.grace} of the scheduled time{where}. {known}"),
        tone="unsure",
        facts=facts((("schedule", f"{nightly.cron} ({nightly.timezone})"), ("subject", asked))),
        links=dashboard(routing),
        cause=cause.key,
    )


def nightly_came(routing: Routing, cause: Cause, newest: PastInvocation, *, begun: int) -> Message:
    """Build the message that the nightly run is reporting again. It is neutral, because the run may still fail."""
    return Message(
        title=line(f"{routing.project}: the nightly run is reporting again", 200),
        lead=line(
            f"{newest.invocation} started on {minute(newest.at)}. The first missing run was reported on {minute(begun)}."
        ),
        tone="neutral",
        facts=facts((("verdict", WORD[newest.verdict].lower()), ("commit", short(newest.subject.get("commit", ""))))),
        links=dashboard(routing),
        cause=cause.key,
    )


def dashboard(routing: Routing) -> tuple[Link, ...]:
    """Return a link to the dashboard, or no links if none is configured."""
    url = filled(routing.links.dashboard)
    return (Link(text="all runs", url=url),) if url else ()
