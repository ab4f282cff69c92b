"""The latest result of every scenario, with its last pass and its times, for badges, metrics and the API.

A scenario is *missing* if a newer invocation scheduled it but left no result, or if all its results were marked invalid.
"""

from collections.abc import Callable, Mapping
from typing import Final, Literal

from msgspec import Struct

from meshkit_chaos.dashboard.sources import GRID_COLUMNS, DataSources
from meshkit_chaos.history.model import PastObjective, PastScenario, ResultQuery
from meshkit_chaos.history.timeline import branch_of, committed_results, is_same_build, split_off_late_runs
from meshkit_chaos.history.trends.changes import SCENARIO_RESULTS
from meshkit_chaos.history.views.cells import slowness_key
from meshkit_chaos.history.views.clusters import cluster_of, deciding_result, with_failing_cluster
from meshkit_chaos.verdict.model import VerdictName

VerdictOrMissing = VerdictName | Literal["missing"]

_SEARCHED_FAILURES: Final = 3


class Took(Struct, frozen=True, kw_only=True):
    """The time of one objective in its slowest run, in nanoseconds.

    ``hi`` is None if the time is only known to exceed ``lo``.
    """

    objective: str
    verdict: VerdictName
    lo: int
    hi: int | None
    limit: int | None


class Latest(Struct, frozen=True, kw_only=True):
    """The current status of one scenario.

    ``at`` is the start time of its newest valid result, and ``passed`` that of its newest pass. Each is None if there is no
    such result. ``failed_on_commit`` is true if a recent result of the same build is a failure, which a pass does not clear.
    """

    scenario: str
    title: str
    severity: str
    owner: str
    modules: tuple[str, ...]
    verdict: VerdictOrMissing
    at: int | None = None
    invocation: str = ""
    passed: int | None = None
    flaky: bool = False
    took: tuple[Took, ...] = ()
    failed_on_commit: bool = False


class Standing(Struct, frozen=True):
    """The result that stands for a scenario on a branch, and a ``failure`` of the same build, which no pass clears."""

    latest: PastScenario
    failure: PastScenario | None

    @property
    def worst(self) -> PastScenario:
        return self.latest if self.latest.verdict == "fail" else self.failure or self.latest


def load_standing_results(sources: DataSources, branch: str) -> dict[str, Standing]:
    """Return the standing result of each scenario that has a valid result on a branch."""
    return sources.cache.get(("standing", branch), lambda: _load_standing_results(sources, branch))


def _load_standing_results(sources: DataSources, branch: str) -> dict[str, Standing]:
    recent = sources.builds().on_branch(branch)[:GRID_COLUMNS]
    late = {past.invocation for past in split_off_late_runs(recent, sources.is_ancestor)[1]}
    failures: dict[str, list[PastScenario]] = {}
    for failure in sources.results_on(branch, ResultQuery(verdicts=("fail",), newest=_SEARCHED_FAILURES)):
        failures.setdefault(failure.scenario, []).append(failure)
    found = {}
    for result in sources.results_on(branch, ResultQuery(newest=1)):
        may_not_count = result.invocation in late or result.context.is_experiment or result.verdict not in ("pass", "fail")
        current = deciding_result(_load_committed(sources, branch, result.scenario) if may_not_count else ()) or result
        latest = deciding_result(with_failing_cluster(sources.reader, [current])) or current
        own = (failure for failure in failures.get(result.scenario, ()) if not failure.context.is_experiment)
        found[result.scenario] = Standing(latest, next((failure for failure in own if is_same_build(failure, latest)), None))
    return found


def load_latest_results(
    sources: DataSources, as_required: Callable[[PastScenario], PastScenario] = lambda result: result
) -> tuple[Latest, ...]:
    """Return every scenario's status on the default branch, sorted by name. If it never ran there, another branch stands in."""
    builds, known = sources.builds(), {result.scenario: result for result in sources.reader.known()}
    standing = load_standing_results(sources, builds.branch)
    if known.keys() - standing.keys():
        standing = {
            result.scenario: Standing(result, None) for result in sources.reader.results(ResultQuery(newest=1))
        } | standing
    passes = sources.results_on(builds.branch, ResultQuery(verdicts=("pass",), newest=1))
    passed = {result.scenario: _time_of_last_pass(sources, result) for result in passes}
    invocations = builds.on_branch(builds.branch)[:GRID_COLUMNS]
    announced = {name: past.at for past in reversed(invocations) for name in past.announced}
    newest = {(past.invocation, name) for past in invocations for name in past.announced if past.at == announced[name]}
    cells = sources.reader.cells(sorted({invocation for invocation, _ in newest}))
    lost = {name for _, name in newest - {(cell.invocation, cell.scenario) for cell in cells}}
    slowest = _load_slowest_clusters(sources, standing)
    standing = {name: Standing(as_required(slowest.get(name, own.latest)), own.failure) for name, own in standing.items()}
    return tuple(
        _build_status(name, known.get(name), standing.get(name), passed.get(name), lost=name in lost)
        for name in sorted({*known, *announced})
    )


def _load_slowest_clusters(sources: DataSources, standing: Mapping[str, Standing]) -> dict[str, PastScenario]:
    """Return, by scenario, the result of the newest build's slowest cluster among those that have the standing verdict."""
    builds = sources.builds()
    own = builds.newest_of(builds.on_branch(builds.branch)).invocations if builds.branches else ()
    clusters = {past.invocation: cluster_of(past) for past in own if cluster_of(past)}
    cells = sorted(
        (cell for cell in sources.reader.cells(list(clusters)) if cell.counts and not cell.is_experiment),
        key=lambda cell: cell.at,
    )
    newest = {(cell.scenario, clusters[cell.invocation]): cell for cell in cells}.values()
    chosen = {
        cell.scenario: cell.invocation
        for cell in sorted(
            (cell for cell in newest if cell.lo is not None), key=lambda cell: slowness_key(cell.lo, cell.hi, cell.limit)
        )
        if (found := standing.get(cell.scenario))
        and found.latest.invocation in clusters
        and found.latest.verdict == cell.verdict
    }
    loaded = filter(None, map(sources.reader.invocation, sorted(set(chosen.values()))))
    return {
        result.scenario: result
        for _, results in loaded
        for result in results
        if chosen.get(result.scenario) == result.invocation
    }


def _load_committed(sources: DataSources, branch: str, scenario: str) -> list[PastScenario]:
    results = sources.results_on(branch, ResultQuery(scenarios=(scenario,), newest=SCENARIO_RESULTS))
    return committed_results(results, sources.is_ancestor)


def _time_of_last_pass(sources: DataSources, newest_pass: PastScenario) -> int | None:
    """An experiment counts only if the scenario has no other results."""
    branch, is_experiment = branch_of(newest_pass), newest_pass.context.is_experiment
    committed = _load_committed(sources, branch, newest_pass.scenario) if is_experiment else ()
    return max((result.at for result in committed if result.verdict == "pass"), default=None) if committed else newest_pass.at


def _build_status(
    name: str, known: PastScenario | None, standing: Standing | None, passed_at: int | None, *, lost: bool
) -> Latest:
    """``known`` is the newest result, valid or not. ``lost``: the scenario's newest invocation has no result for it."""
    result = standing.latest if standing else None
    newest = result or known
    return Latest(
        scenario=name,
        title=newest.title if newest else "",
        severity=newest.severity if newest else "",
        owner=newest.owner if newest else "",
        modules=newest.modules if newest else (),
        verdict="missing" if lost or result is None else result.verdict,
        at=result.at if result else None,
        invocation=result.invocation if result else "",
        passed=passed_at,
        flaky=result.flaky if result else False,
        took=_slowest_times(result) if result and not lost else (),
        failed_on_commit=standing is not None and standing.failure is not None,
    )


def _slowest_times(result: PastScenario) -> tuple[Took, ...]:
    """Return the slowest time of each objective across the valid runs of a result."""
    slowest: dict[str, PastObjective] = {}
    for run in result.runs:
        for objective in run.objectives:
            if (
                objective.lo is not None
                and not run.invalidated
                and _slowness_key(objective) > _slowness_key(slowest.get(objective.name))
            ):
                slowest[objective.name] = objective
    return tuple(
        Took(objective=name, verdict=objective.verdict, lo=objective.lo or 0, hi=objective.hi, limit=objective.limit)
        for name, objective in slowest.items()
    )


def _slowness_key(objective: PastObjective | None) -> tuple[bool, float, float]:
    """Return a sort key that orders objective results from fastest to slowest, with None first."""
    return (False, -1.0, -1.0) if objective is None else slowness_key(objective.lo, objective.hi, objective.limit)
