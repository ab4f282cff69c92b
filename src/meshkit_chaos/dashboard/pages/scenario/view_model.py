"""Builds the template values for a scenario's page: its lasting changes, times, releases and results."""

from collections.abc import Mapping, Sequence
from typing import Final

from markupsafe import Markup
from msgspec import Struct

from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.pages.scenario.events import ScenarioEvent, collect_scenario_events
from meshkit_chaos.dashboard.pages.scenario.gate_power import GatePower, estimate_gate_power
from meshkit_chaos.dashboard.pages.scenario.releases import (
    ReleaseTimes,
    choose_release_key,
    draw_time_scale,
    releases_by_invocation,
    summarize_release_times,
)
from meshkit_chaos.dashboard.pages.scenario.result_rows import RowGroup, build_result_rows, describe_repeats, link_to_result
from meshkit_chaos.dashboard.pages.scenario.trend_chart import (
    EventMark,
    TimedRun,
    collect_timed_runs,
    draw_trend_chart,
    timed_objective_names,
)
from meshkit_chaos.gate.log.audit import LogEntry
from meshkit_chaos.gate.overrides.model import Override
from meshkit_chaos.gate.policy.model import Policy
from meshkit_chaos.gate.policy.nightly import CLOCK_TOLERANCE
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.history.timeline import AncestryCheck, branch_of, committed_results, unknown_ancestry
from meshkit_chaos.history.trends.changes import (
    LastingChange,
    RunWithResult,
    describe_suspects,
    find_explaining_change,
    find_lasting_changes,
    runs_oldest_first,
)
from meshkit_chaos.history.trends.formats import (
    BranchResults,
    format_build_name,
    format_failure_rate,
    format_minute,
    group_by_branch,
    run_failure_flags,
)
from meshkit_chaos.history.views.clusters import deciding_result, prefix_with_cluster
from meshkit_chaos.history.views.injection_windows import describe_offsets, offset_coverage
from meshkit_chaos.notify.model import Delivery
from meshkit_chaos.report.charts.injection_offsets import plot_injection_offsets
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.model import VerdictName

MAX_DRAWN_RUNS: Final = 200
"""The number of newest runs in a chart. Changes and statistics cover all runs."""
MAX_BRANCHES_SHOWN: Final = 4
"""The number of other branches that are shown with a row of times. The rest are collapsed."""


class ScenarioContext(Struct, frozen=True, kw_only=True):
    """The data that a scenario's page needs besides the scenario's results.

    ``fresh`` is the maximum age of a pass. ``deliveries`` holds the newest deliveries, and ``entries`` the entries of the gate
    log. ``compare`` is the URL template from ``DashboardSettings``.
    """

    branch: str
    now: int
    fresh: Duration
    deliveries: tuple[Delivery, ...] = ()
    overrides: tuple[Override, ...] = ()
    entries: tuple[LogEntry, ...] = ()
    policy: Policy | None = None
    compare: str = ""
    is_ancestor: AncestryCheck = unknown_ancestry


class ChangeRow(Struct, frozen=True, kw_only=True):
    """A lasting change in a scenario's recovery time or failure rate, as shown on its dashboard page.

    ``sentence`` describes what changed and when, ``where`` names the runs before and after, and ``suspicion`` names the builds
    that may have introduced it.
    """

    sentence: str
    where: str
    suspicion: str
    compare: str
    tone: VerdictName


class BranchSummary(Struct, frozen=True, kw_only=True):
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


class ObjectiveSection(Struct, frozen=True, kw_only=True):
    """The section of a scenario's dashboard page for one objective (SLO).

    It shows the recovery times across runs and by release, and how likely the gate is to detect a regression. ``note`` reports
    omitted runs. ``other_branches`` uses the same scale as ``releases``. If the injection time varies, ``by_moment`` plots the
    recovery times by injection time and ``injection_summary`` summarizes that plot in a sentence.
    """

    objective: str
    note: str
    drawing: Markup
    releases: tuple[ReleaseTimes, ...]
    other_branches: tuple[ReleaseTimes, ...]
    scale: Markup
    gate_power: GatePower
    by_moment: Markup | None
    injection_summary: str

    @property
    def quantity(self) -> str:
        """What the section plots. The history stores a workload's loss in the place of a recovery time."""
        return "loss period" if self.objective.startswith("consistent-") else "recovery time"


class ScenarioPage(Struct, frozen=True, kw_only=True):
    """The template values for the page of one scenario.

    ``verdict``, ``when`` and ``sentence`` refer to the newest valid result on the page's branch, which has ``counted``
    results. ``stale`` is true if that result is a pass that is too old. ``aside`` is a note if a newer result was marked
    invalid.

    ``quiet`` is the text to show if nothing changed, and ``unseen`` describes what may have gone undetected. ``moments``
    reports how many injection offsets were tried, if they vary.

    ``branch`` is the branch of the statistics and charts, and is empty if it is unknown. ``others`` lists other branches,
    failing ones first. ``folded`` holds the remaining, collapsed branches, and ``fold`` is their summary line.
    ``branch_label`` is the name of that first branch as the history has it.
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
    branch_label: str
    counted: int
    others: tuple[BranchSummary, ...]
    folded: tuple[BranchSummary, ...]
    fold: str
    failing: str
    repeats: str
    moments: str
    changes: tuple[ChangeRow, ...]
    quiet: str
    unseen: str
    drawings: tuple[ObjectiveSection, ...]
    events: tuple[ScenarioEvent, ...]
    results: tuple[RowGroup, ...]


def build_scenario_page(
    results: Sequence[PastScenario], *, table: Sequence[PastScenario], page_path: str, context: ScenarioContext
) -> ScenarioPage:
    """Build the values for the page of one scenario.

    ``results`` must not be empty. They are sorted newest first and include results that were marked invalid. A developer's
    experiments appear only in ``table``, unless there are no other results.
    """
    counted = [one for one in results if not one.context.is_experiment] or results
    primary, *secondary = group_by_branch(counted, context.branch)
    main = branch_of(primary.results[0])
    relevant = [one for one in results if branch_of(one) == main]
    newest = relevant[0]
    deciding = deciding_result(committed_results(relevant, context.is_ancestor) or relevant)
    rest = sorted(secondary, key=lambda one: (_is_passing(one), -one.results[0].at))
    others = tuple(_summarize_branch(one, page_path=page_path) for one in rest)
    branch = primary.words if rest or main else ""
    detected = find_lasting_changes(runs_oldest_first(counted), compare=context.compare)
    former = {one.was for one in results if one.was}
    events = collect_scenario_events(
        newest.scenario,
        deliveries=context.deliveries,
        overrides=context.overrides,
        entries=context.entries,
        former_names=former,
    )
    return ScenarioPage(
        scenario=newest.scenario,
        title=newest.title or newest.scenario,
        owner=newest.owner,
        severity=newest.severity,
        modules=newest.modules,
        tags=newest.tags,
        verdict=deciding.verdict if deciding is not None else "not-run",
        when=format_minute((deciding or newest).at),
        stale=deciding is not None and deciding.verdict == "pass" and not _is_recent(deciding, context),
        sentence=prefix_with_cluster(deciding, deciding.sentence)
        if deciding
        else "no valid result: all results shown were marked invalid",
        simulated=(deciding or newest).simulated,
        aside=_describe_uncounted(newest, deciding, context),
        branch=branch,
        branch_label=main,
        counted=len(primary.results),
        others=others[:MAX_BRANCHES_SHOWN],
        folded=others[MAX_BRANCHES_SHOWN:],
        fold=_describe_collapsed_branches(others[MAX_BRANCHES_SHOWN:]),
        failing=describe_failure_rate(primary.results),
        repeats=describe_repeats(primary.results),
        moments=describe_offsets(primary.results),
        changes=tuple(_build_change_row(one) for one in _order_changes(detected.shifts, deciding)),
        quiet="" if detected.shifts else detected.quiet,
        unseen="" if detected.shifts else detected.unseen,
        drawings=_build_objective_sections(
            counted, (primary, *rest), detected.shifts, events, page_path=page_path, context=context
        ),
        events=events,
        results=build_result_rows(table, page_path=page_path, branch=branch),
    )


def _is_recent(result: PastScenario, context: ScenarioContext) -> bool:
    """Return whether a result is within the maximum age and is not dated in the future."""
    return -CLOCK_TOLERANCE.ns <= context.now - result.at <= context.fresh.ns


def describe_failure_rate(results: Sequence[PastScenario]) -> str:
    """Describe how often the runs fail, with a confidence interval. Only valid runs that passed or failed count."""
    failed = run_failure_flags(results)
    if not failed:
        return "no run passed or failed, so the failure rate is unknown"
    return format_failure_rate(sum(failed), len(failed))


def _representative_result(branch: BranchResults) -> PastScenario:
    """Return the result that determines a branch's status, or its newest result if none is valid."""
    return deciding_result(branch.results) or branch.results[0]


def _is_passing(branch: BranchResults) -> bool:
    """Return whether the result that determines a branch's status is a valid pass."""
    newest = _representative_result(branch)
    return newest.counts and newest.verdict == "pass"


def _summarize_branch(branch: BranchResults, *, page_path: str) -> BranchSummary:
    """Summarize a branch by its current verdict and its failure rate."""
    newest = _representative_result(branch)
    return BranchSummary(
        branch=branch.words,
        verdict=newest.verdict if newest.counts else "not-run",
        when=format_minute(newest.at),
        href=link_to_result(newest, page_path=page_path),
        failing=describe_failure_rate(branch.results),
        set_aside=not newest.counts,
    )


def _describe_collapsed_branches(branches: Sequence[BranchSummary]) -> str:
    """Return the summary line for the collapsed branches, including how many of them are not passing."""
    bad = sum(one.verdict != "pass" for one in branches)
    if not branches:
        return ""
    more = f"{len(branches)} more {'branch' if len(branches) == 1 else 'branches'}"
    return f"{more}; on {bad} of them, the newest result is not a pass" if bad else f"{more}, where the newest result is a pass"


def _order_changes(changes: Sequence[LastingChange], newest: PastScenario | None) -> list[LastingChange]:
    """Sort a scenario's lasting changes so that the one that explains its newest failure comes first.

    The Readiness page names the same change.
    """
    first = find_explaining_change(changes, newest) if newest is not None and newest.verdict == "fail" else None
    return sorted(changes, key=lambda one: one is not first)


def _describe_uncounted(newest: PastScenario, deciding: PastScenario | None, context: ScenarioContext) -> str:
    """Explain why the newest result does not determine the scenario's status, or return ""."""
    if deciding is None or deciding == newest:
        return ""
    if not newest.counts:
        return "a newer result was marked invalid"
    if newest.context.is_experiment:
        return "a newer run with uncommitted changes or another commit's files does not count"
    if newest.subject == deciding.subject:
        return "a newer run of this commit has no verdict"
    is_older = committed_results([newest, deciding], context.is_ancestor)[0] != newest
    return "a newer run of an older commit does not count" if is_older else ""


def _build_change_row(change: LastingChange) -> ChangeRow:
    """Convert a lasting change in recovery time or failure rate to its row on the scenario's dashboard page."""
    return ChangeRow(
        sentence=change.sentence,
        where=change.where,
        suspicion=describe_suspects(change),
        compare=change.compare,
        tone="inconclusive" if change.up and change.objective else "fail" if change.up else "pass",
    )


def _build_objective_sections(
    results: Sequence[PastScenario],
    branches: Sequence[BranchResults],
    lasting: Sequence[LastingChange],
    events: Sequence[ScenarioEvent],
    *,
    page_path: str,
    context: ScenarioContext,
) -> tuple[ObjectiveSection, ...]:
    """Build a section with charts for each timed objective of the first branch.

    A limited number of the other branches each get a row on the same scale.
    """
    primary, *others = branches
    runs = runs_oldest_first(primary.results)
    names = releases_by_invocation(runs, choose_release_key(primary.results, context.policy))
    sections = []
    for name in timed_objective_names(runs):
        times = _collect_times(runs, name, names, page_path=page_path)
        rest = [
            _collect_times(runs_oldest_first(one.results), name, _branch_labels(one), page_path=page_path)
            for one in others[:MAX_BRANCHES_SHOWN]
        ]
        all_times = [*times, *(one for branch_times in rest for one in branch_times)]
        changes = [mark for change in lasting if change.objective in ("", name) for mark in change.marks]
        newest = times[-MAX_DRAWN_RUNS:]
        markers = [EventMark(at=one.at, number=one.number, words=one.words) for one in events if one.at >= newest[0].at]
        power = estimate_gate_power(
            results,
            name,
            policy=context.policy,
            now=context.now,
            newest=primary.results[0],
            branch=primary.words if others else "",
        )
        by_offset = offset_coverage(primary.results, name)
        sections.append(
            ObjectiveSection(
                objective=name,
                note=f"the newest {len(newest)} of {len(times)} runs" if len(times) > len(newest) else "",
                drawing=draw_trend_chart(newest, label=name, changes=changes, events=markers),
                releases=summarize_release_times(times, scale_times=all_times),
                other_branches=tuple(
                    strip for branch_times in rest for strip in summarize_release_times(branch_times, scale_times=all_times)
                ),
                scale=draw_time_scale(all_times),
                gate_power=power,
                by_moment=plot_injection_offsets(by_offset) if by_offset is not None else None,
                injection_summary=by_offset.sentence if by_offset is not None else "",
            )
        )
    return tuple(sections)


def _branch_labels(branch: BranchResults) -> dict[str, str]:
    """Map each invocation of a branch to the branch's name, for use in place of a release name."""
    return {one.invocation: branch.words for one in branch.results}


def _collect_times(
    runs: Sequence[RunWithResult], objective: str, releases: Mapping[str, str], *, page_path: str
) -> tuple[TimedRun, ...]:
    """Return each run's time for an objective, with its link, build name and release name."""
    href = {run.run: urls.relative(urls.run_page(run.run), page_path=page_path) for _, run in runs}
    builds = {result.invocation: format_build_name(result.subject) for result, _ in runs}
    return collect_timed_runs(runs, objective, href=href, builds=builds, releases=releases)
