"""Builds the template values for a scenario's page: its lasting changes, times, releases and results."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from markupsafe import Markup
from msgspec import Struct

from meshkit_chaos.dashboard.changes.blame import explaining_change, since_last_pass
from meshkit_chaos.dashboard.changes.lasting_changes import (
    LastingChange,
    RunOfResult,
    lasting_changes,
    runs_in_order,
    suspected_builds,
)
from meshkit_chaos.dashboard.scenario.gate_power import GatePower, gate_power
from meshkit_chaos.dashboard.scenario.release_times import ReleaseTimes, key_of_releases, release_names, release_times, scale
from meshkit_chaos.dashboard.scenario.result_rows import RowGroup, repeats, result_link, result_rows
from meshkit_chaos.dashboard.scenario.scenario_events import ScenarioEvent, scenario_events
from meshkit_chaos.dashboard.scenario.trend import EventMark, TimedRun, objectives, timed_runs, trend
from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.dashboard.shared.branches import Branch, branch_of, branch_words, by_branch, failed_runs
from meshkit_chaos.dashboard.shared.releases import TRUNK, branch_ranks
from meshkit_chaos.dashboard.shared.wording import build_name, day, failure_rate, minute
from meshkit_chaos.deliver.action import Delivery
from meshkit_chaos.gate.evidence import SLACK
from meshkit_chaos.gate.log import LogEntry
from meshkit_chaos.gate.overrides import Override
from meshkit_chaos.gate.policy import Policy
from meshkit_chaos.history.clusters import deciding_result, series_of, with_cluster
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.history.striking import moments_told, struck_over_nights
from meshkit_chaos.judge.verdict import VerdictName
from meshkit_chaos.report.moments import moments_plot
from meshkit_chaos.slo import Duration

RUNS_DRAWN: Final = 200
"""The number of newest runs in a chart. Changes and statistics cover all runs."""
BRANCHES_SHOWN: Final = 4
"""The number of other branches that are shown with a row of times. The rest are collapsed."""


class ScenarioContext(Struct, frozen=True, kw_only=True):
    """The data that a scenario's page needs besides the scenario's results.

    ``fresh`` is the maximum age of a pass. ``deliveries`` holds the newest deliveries, and ``entries`` the entries of the gate
    log. ``compare`` is the URL template from ``DashboardSettings``.
    """

    now: int
    fresh: Duration
    deliveries: tuple[Delivery, ...] = ()
    overrides: tuple[Override, ...] = ()
    entries: tuple[LogEntry, ...] = ()
    policy: Policy | None = None
    compare: str = ""


class ChangeLine(Struct, frozen=True, kw_only=True):
    """A lasting change as shown on a scenario's page.

    ``sentence`` describes what changed and when, ``where`` names the runs before and after, and ``suspicion`` names the suspect
    builds.
    """

    sentence: str
    where: str
    suspicion: str
    compare: str
    tone: VerdictName


class OtherBranch(Struct, frozen=True, kw_only=True):
    """A summary of a scenario's results on a branch other than the page's main branch.

    ``verdict``, ``when`` and ``href`` refer to its newest valid result. ``set_aside`` is true if all its results were marked
    invalid, so that it has no verdict.
    """

    branch: str
    verdict: VerdictName
    when: str
    href: str
    failing: str
    set_aside: bool = False


class ObjectiveDrawing(Struct, frozen=True, kw_only=True):
    """The page section for one objective: its times across runs and by release, and the gate's power for it.

    ``note`` reports omitted runs. ``other_branches`` uses the same scale as ``releases``. If injection offsets vary,
    ``by_moment`` plots the times by offset and ``struck`` summarizes that plot in a sentence.
    """

    objective: str
    note: str
    drawing: Markup
    releases: tuple[ReleaseTimes, ...]
    other_branches: tuple[ReleaseTimes, ...]
    scale: Markup
    gate_power: GatePower
    by_moment: Markup | None
    struck: str


class ScenarioPage(Struct, frozen=True, kw_only=True):
    """The template values for the page of one scenario.

    ``verdict``, ``when``, ``sentence`` and ``newest_branch`` refer to the newest valid result, on the trunk if the scenario ran
    there. ``stale`` is true if that result is a pass that is too old. ``aside`` is a note if a newer result was marked invalid.
    ``turn`` names the last pass and the first failure after it.

    ``quiet`` is the text to show if nothing changed, and ``unseen`` describes what may have gone undetected. ``moments``
    reports how many injection offsets were tried, if they vary.

    ``branch`` is the branch of the statistics and charts, and is empty if there is only one. ``others`` lists other branches,
    failing ones first. ``folded`` holds the remaining, collapsed branches, and ``fold`` is their summary line.
    """

    scenario: str
    title: str
    owner: str
    severity: str
    modules: tuple[str, ...]
    tags: tuple[str, ...]
    verdict: VerdictName
    when: str
    stale: bool
    sentence: str
    simulated: bool
    aside: str
    branch: str
    newest_branch: str
    others: tuple[OtherBranch, ...]
    folded: tuple[OtherBranch, ...]
    fold: str
    failing: str
    repeats: str
    moments: str
    changes: tuple[ChangeLine, ...]
    turn: str
    quiet: str
    unseen: str
    drawings: tuple[ObjectiveDrawing, ...]
    events: tuple[ScenarioEvent, ...]
    results: tuple[RowGroup, ...]


def scenario_page(results: Sequence[PastScenario], *, here: str, around: ScenarioContext) -> ScenarioPage:
    """Build the values for the page of one scenario.

    ``results`` must not be empty. They are sorted newest first and include results that were marked invalid.
    """
    rank = branch_ranks(around.policy)
    shown, *several = by_branch(results, rank)
    leads = rank(branch_of(shown.results[0].subject)) == TRUNK
    speaking = shown.results if leads else results
    newest = speaking[0]
    counting = deciding_result(speaking)
    rest = sorted(several, key=lambda one: (_passes(one), -one.results[0].at))
    others = tuple(_other(one, here=here) for one in rest)
    branch = shown.words if rest else ""
    found = lasting_changes(runs_in_order(results), compare=around.compare)
    former = {one.was for one in results if one.was}
    beside = scenario_events(
        newest.scenario, deliveries=around.deliveries, overrides=around.overrides, entries=around.entries, former=former
    )
    return ScenarioPage(
        scenario=newest.scenario,
        title=newest.title or newest.scenario,
        owner=newest.owner,
        severity=newest.severity,
        modules=newest.modules,
        tags=newest.tags,
        verdict=counting.verdict if counting is not None else "not-run",
        when=minute((counting or newest).at),
        stale=counting is not None and counting.verdict == "pass" and not _lately(counting, around),
        sentence=with_cluster(counting, counting.sentence)
        if counting
        else "no valid result: all results shown were marked invalid",
        simulated=(counting or newest).simulated,
        aside="a newer result was marked invalid" if counting is not None and not newest.counts else "",
        branch=branch,
        newest_branch=branch_words((counting or newest).subject) if rest else "",
        others=others[:BRANCHES_SHOWN],
        folded=others[BRANCHES_SHOWN:],
        fold=_fold(others[BRANCHES_SHOWN:]),
        failing=how_often(shown.results),
        repeats=repeats(shown.results),
        moments=moments_told(shown.results),
        changes=tuple(_line(one) for one in _explaining_first(found.shifts, counting)),
        turn=_turn(results, counting),
        quiet="" if found.shifts else found.quiet,
        unseen="" if found.shifts else found.unseen,
        drawings=_drawings(results, (shown, *rest), found.shifts, beside, here=here, around=around),
        events=beside,
        results=result_rows(results, here=here, branch=branch),
    )


def _lately(one: PastScenario, around: ScenarioContext) -> bool:
    """Return whether a result is within the maximum age and is not dated in the future."""
    return -SLACK.ns <= around.now - one.at <= around.fresh.ns


def how_often(results: Sequence[PastScenario]) -> str:
    """Describe how often the runs fail, with a confidence interval. Only valid runs that passed or failed count."""
    failed = failed_runs(results)
    if not failed:
        return "no run passed or failed, so the failure rate is unknown"
    return failure_rate(sum(failed), len(failed))


def _speaking(branch: Branch) -> PastScenario:
    """Return the result that determines a branch's status, or its newest result if none is valid."""
    return deciding_result(branch.results) or branch.results[0]


def _passes(branch: Branch) -> bool:
    """Return whether the result that determines a branch's status is a valid pass."""
    newest = _speaking(branch)
    return newest.counts and newest.verdict == "pass"


def _other(branch: Branch, *, here: str) -> OtherBranch:
    """Summarize a branch by its current verdict and its failure rate."""
    newest = _speaking(branch)
    return OtherBranch(
        branch=branch.words,
        verdict=newest.verdict if newest.counts else "not-run",
        when=minute(newest.at),
        href=result_link(newest, here=here),
        failing=how_often(branch.results),
        set_aside=not newest.counts,
    )


def _fold(rest: Sequence[OtherBranch]) -> str:
    """Return the summary line for the collapsed branches, including how many of them are not passing."""
    bad = sum(one.verdict != "pass" for one in rest)
    if not rest:
        return ""
    more = f"{len(rest)} more {'branch' if len(rest) == 1 else 'branches'}"
    return f"{more}; on {bad} of them, the newest result is not a pass" if bad else f"{more}, where the newest result is a pass"


def _explaining_first(found: Sequence[LastingChange], newest: PastScenario | None) -> list[LastingChange]:
    """Put the change that explains the newest failure first, consistent with the Readiness page."""
    first = explaining_change(found, newest) if newest is not None and newest.verdict == "fail" else None
    return sorted(found, key=lambda one: one is not first)


def _turn(results: Sequence[PastScenario], newest: PastScenario | None) -> str:
    """Name the last good and the first bad build on the newest result's branch. Empty unless that result failed."""
    if newest is None or newest.verdict != "fail":
        return ""
    own = [one for one in results if one.counts and branch_of(one.subject) == branch_of(newest.subject)]
    bad, good, _ = since_last_pass(newest, series_of(newest, own))
    return f"last good {_built(good) if good is not None else 'unknown'}, first bad {_built(bad)}"


def _built(one: PastScenario) -> str:
    return f"{build_name(one.subject)} ({day(one.at)})".lstrip()


def _line(shift: LastingChange) -> ChangeLine:
    return ChangeLine(
        sentence=shift.sentence,
        where=shift.where,
        suspicion=suspected_builds(shift),
        compare=shift.compare,
        tone="inconclusive" if shift.up and shift.objective else "fail" if shift.up else "pass",
    )


def _drawings(
    results: Sequence[PastScenario],
    branches: Sequence[Branch],
    found: Sequence[LastingChange],
    beside: Sequence[ScenarioEvent],
    *,
    here: str,
    around: ScenarioContext,
) -> tuple[ObjectiveDrawing, ...]:
    """Build a section with charts for each timed objective of the first branch.

    A limited number of the other branches each get a row on the same scale.
    """
    shown, *others = branches
    runs = runs_in_order(shown.results)
    names = release_names(runs, key_of_releases(shown.results, around.policy))
    drawn = []
    for name in objectives(runs):
        times = _timed(runs, name, names, here=here)
        rest = [_timed(runs_in_order(one.results), name, _named(one), here=here) for one in others[:BRANCHES_SHOWN]]
        every = [*times, *(one for ones in rest for one in ones)]
        changes = [mark for shift in found if shift.objective in ("", name) for mark in shift.marks]
        newest = times[-RUNS_DRAWN:]
        numbered = [EventMark(at=one.at, number=one.number, words=one.words) for one in beside if one.at >= newest[0].at]
        power = gate_power(
            results, name, policy=around.policy, now=around.now, newest=shown.results[0], branch=shown.words if others else ""
        )
        struck = struck_over_nights(shown.results, name)
        drawn.append(
            ObjectiveDrawing(
                objective=name,
                note=f"the newest {len(newest)} of {len(times)} runs" if len(times) > len(newest) else "",
                drawing=trend(newest, label=name, changes=changes, beside=numbered),
                releases=release_times(times, along=every),
                other_branches=tuple(strip for ones in rest for strip in release_times(ones, along=every)),
                scale=scale(every),
                gate_power=power,
                by_moment=moments_plot(struck) if struck is not None else None,
                struck=struck.sentence if struck is not None else "",
            )
        )
    return tuple(drawn)


def _named(branch: Branch) -> dict[str, str]:
    """Map each invocation of a branch to the branch's name, for use in place of a release name."""
    return {one.invocation: branch.words for one in branch.results}


def _timed(runs: Sequence[RunOfResult], objective: str, releases: Mapping[str, str], *, here: str) -> tuple[TimedRun, ...]:
    """Return each run's time for an objective, with its link, build name and release name."""
    href = {run.run: paths.relative(paths.run(run.run), here=here) for _, run in runs}
    builds = {result.invocation: build_name(result.subject) for result, _ in runs}
    return timed_runs(runs, objective, href=href, builds=builds, releases=releases)
