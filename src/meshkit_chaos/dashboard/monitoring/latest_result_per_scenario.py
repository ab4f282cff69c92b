"""The latest result of every scenario, with its last pass and its times, for badges, metrics and the API.

A scenario is *missing* if a newer invocation scheduled it but left no result, or if all its results were marked invalid.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Literal

from msgspec import Struct

from meshkit_chaos.history.data_model import OverviewReader, PastInvocation, PastObjective, PastScenario, ResultQuery
from meshkit_chaos.history.overview_table_cells import slowness_key
from meshkit_chaos.history.result_grouping_by_cluster import deciding_result, with_failing_cluster
from meshkit_chaos.history.timeline import AncestryCheck, committed_results, expand_cell, is_same_build, split_off_late_runs
from meshkit_chaos.judge.verdict_and_finding_types import VerdictName
from meshkit_chaos.trends.suspect_builds import SCENARIO_RESULTS

VerdictOrMissing = VerdictName | Literal["missing"]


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


def load_latest_results(
    reader: OverviewReader, invocations: Sequence[PastInvocation], is_ancestor: AncestryCheck
) -> tuple[Latest, ...]:
    """Return the current status of every scenario in the history, sorted by name.

    ``invocations`` holds the newest invocations, newest first, and determines which scenarios were scheduled.
    """
    late = {one.invocation for one in split_off_late_runs(invocations, is_ancestor)[1]}
    deciding: dict[str, PastScenario | None] = {}
    for result in reader.results(ResultQuery(newest=1)):
        may_not_count = result.invocation in late or result.context.is_experiment or result.verdict not in ("pass", "fail")
        current = deciding_result(_load_committed(reader, result.scenario, is_ancestor) if may_not_count else ()) or result
        deciding[result.scenario] = deciding_result(with_failing_cluster(reader, [current]))
    passes = reader.results(ResultQuery(verdicts=("pass",), newest=1))
    passed = {one.scenario: _time_of_last_pass(reader, one, is_ancestor) for one in passes}
    announced: dict[str, int] = {}
    for past in invocations:
        announced |= {name: past.at for name in past.announced if name not in announced}
    subjects = {one.invocation: one.subject for one in invocations}
    cells = reader.cells(list(subjects))
    with_result = {(cell.invocation, cell.scenario) for cell in cells}
    failed = {
        cell.scenario
        for cell in cells
        if cell.verdict == "fail" and cell.counts and not cell.is_experiment and (standing := deciding.get(cell.scenario))
        if is_same_build(expand_cell(cell, subjects[cell.invocation]), standing)
    }
    newest = {(past.invocation, name) for past in invocations for name in past.announced if past.at == announced[name]}
    lost = {name for _, name in newest - with_result}
    known = {one.scenario: one for one in reader.known()}
    return tuple(
        _build_status(name, known.get(name), deciding.get(name), passed.get(name), lost=name in lost, failed=name in failed)
        for name in sorted({*known, *announced})
    )


def _load_committed(reader: OverviewReader, scenario: str, is_ancestor: AncestryCheck) -> list[PastScenario]:
    """Load a scenario's results in the order in which its page considers them."""
    return committed_results(reader.results(ResultQuery(scenarios=(scenario,), newest=SCENARIO_RESULTS)), is_ancestor)


def _time_of_last_pass(reader: OverviewReader, newest_pass: PastScenario, is_ancestor: AncestryCheck) -> int | None:
    """Return the time of a scenario's last pass. An experiment counts only if the scenario has no other results."""
    committed = _load_committed(reader, newest_pass.scenario, is_ancestor) if newest_pass.context.is_experiment else ()
    return max((one.at for one in committed if one.verdict == "pass"), default=None) if committed else newest_pass.at


def _build_status(
    name: str, latest: PastScenario | None, result: PastScenario | None, passed_at: int | None, *, lost: bool, failed: bool
) -> Latest:
    """Build the current status of one scenario from the ``result`` that determines it and the time of its last pass.

    ``latest`` is its newest result, valid or not. ``lost`` is true if the newest invocation that scheduled the scenario left no
    result.
    """
    newest = result or latest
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
        failed_on_commit=failed,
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
