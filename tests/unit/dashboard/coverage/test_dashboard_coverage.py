"""Tests for the coverage page: which modules were tested under which faults, and how long ago."""

import pytest
from msgspec import structs

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.pages.coverage import CoverageMatrix, build_coverage_matrix
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.model import VerdictName
from tests.support.gate.gate_builders import NOW, make_history, make_policy, make_result, make_run

KINDS = ("kill", "pause", "partition")


def make_fault_result(
    verdict: VerdictName = "pass", *, days: float = 0.1, module: str = "leadership", fault: str = "kill"
) -> PastScenario:
    """Return a result that tested ``module`` under ``fault``, ``days`` days ago."""
    run = make_run(verdict, faults=(fault,))
    return make_result(verdict, hours=24 * days, modules=(module,), runs=(run,), scenario=f"{module}-{fault}")


def build_matrix(*results: PastScenario, within: dict[str, Duration] | None = None) -> CoverageMatrix:
    return build_coverage_matrix(results, results, KINDS, now=NOW, page_path="coverage.html", max_ages=within)


@pytest.mark.parametrize(("days", "age"), [(1, "new"), (10, "ageing"), (31, "old")])
def test_coverage_ages(days: float, age: str) -> None:
    """Coverage is marked as ageing after a week and as old after thirty days, whatever the verdict."""
    assert build_matrix(make_fault_result(days=days)).rows[0].proofs[0].age == age


def test_policy_sets_maximum_coverage_age(golden) -> None:
    """A shorter limit in the policy makes a module's coverage old sooner, and the summary counts it."""
    found = build_matrix(make_fault_result(days=4), within={"leadership": Duration.parse("3d")})
    assert found.rows[0].proofs[0].age == "old"
    assert found.sentence == golden


def test_module_names_are_case_insensitive() -> None:
    """Different spellings of a module share one row, and the policy's limit applies to all of them."""
    found = build_matrix(
        make_fault_result(days=4),
        make_fault_result(days=5, module="Leadership", fault="pause"),
        within={"LEADERSHIP": Duration.parse("3d")},
    )
    assert [(row.module, [proof.age for proof in row.proofs]) for row in found.rows] == [("LEADERSHIP", ["old", "old"])]


def test_untested_faults_and_modules_are_listed() -> None:
    """Fault kinds and modules in which no fault took effect are listed, including a module that only the policy names."""
    found = build_matrix(
        make_fault_result(), make_fault_result("inconclusive", module="shards"), within={"gossip": Duration.parse("7d")}
    )
    assert found.never == ("pause", "partition")
    assert found.bare == ("gossip", "shards")
    assert [kind for kind, _ in found.kinds] == ["kill"]


def test_newer_failure_replaces_older_pass() -> None:
    """A cell shows the newest run, not the best one."""
    assert build_matrix(make_fault_result(days=3), make_fault_result("fail", days=1)).rows[0].proofs[0].verdict == "fail"


def test_a_filter_finds_modules_by_their_faults(golden) -> None:
    """A row's search text contains its fault kinds and their age."""
    assert build_matrix(make_fault_result(days=31)).rows[0].search == golden


def test_empty_history_has_no_coverage() -> None:
    """Without scenarios, the matrix has no rows and no exercised cells."""
    found = build_matrix()
    assert (found.rows, found.exercised, found.cells) == ((), 0, 0)


def make_result_in_class(name: str) -> PastScenario:
    one = make_fault_result()
    runs = tuple(structs.replace(run, environment_class=name) for run in one.runs)
    return structs.replace(one, environment_class=name, runs=runs)


@pytest.mark.parametrize("wanted", ["production-like", "prod*"])
def test_coverage_ignores_other_environment_classes(wanted: str) -> None:
    """If the policy requires an environment class, a run on a laptop covers no module, just as for the gate."""
    laptop, alike = make_result_in_class("laptop"), make_result_in_class("production-like")
    rules = structs.replace(make_policy(), environment_class=wanted, exercised_within={"leadership": Duration.parse("7d")})

    def page(one: PastScenario) -> str:
        settings = DashboardSettings(project="mesh", policy=rules)
        made_of = DataSources(reader=make_history(one), settings=settings, clock=ManualClock(wall_ns=NOW))
        return Site(made_of).page(urls.COVERAGE) or ""

    assert f"in an environment of class {wanted}" in page(laptop)
    assert 'href="scenario/leadership-kill.html"' in page(alike)
    found = page(laptop)
    assert "0 of " in found
    assert 'href="scenario/leadership-kill.html"' not in found
