"""Tests that the grid marks branches, and that a renamed scenario keeps its history."""

import re
from collections.abc import Sequence

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.history.views.renames import RenamingReader, current_ids
from meshkit_chaos.verdict.model import VerdictName
from tests.support.gate.gate_builders import NOW, make_history, make_result, make_run

MAIN, OLD = ("main", "1.3"), ("release/1.2", "1.2")


def make_branch_result(which: tuple[str, str], number: float, verdict: VerdictName = "pass", **changes: object) -> PastScenario:
    """Return a result of a branch from ``number`` nights ago. Each result has its own build."""
    branch, version = which
    name = f"{branch}-{number}".replace("/", "-")
    subject = {"branch": branch, "version": version, "commit": f"c{name}"}
    runs = (make_run(verdict, prefix=f"{name}-{changes.get('scenario', '')}"),)
    defaults: dict[str, object] = {"modules": ("m",), "invocation": name, "subject": subject, "runs": runs}
    return make_result(verdict, hours=24 * number + 2, **{**defaults, **changes})  # type: ignore[arg-type]  # each test passes valid fields


def make_sources(results: Sequence[PastScenario], **more: object) -> DataSources:
    settings = DashboardSettings(project="mesh", policy=more.pop("policy", None))  # type: ignore[arg-type]  # as above
    return DataSources(reader=RenamingReader(make_history(*results)), settings=settings, clock=ManualClock(wall_ns=NOW), **more)  # type: ignore[arg-type]  # as above


def render_page_text(made: DataSources, path: str) -> str:
    page = Site(made).page(path) or ""
    return re.sub(r"\s+", " ", re.sub(r"<[^>]*>", " ", page.partition("<main")[2].partition("<footer")[0]))


def test_the_grid_marks_branch_and_environment() -> None:
    """Column headers show the branch and environment class only if they differ between columns."""
    here = make_branch_result(MAIN, 0, environment_class="lab-1")
    there = make_branch_result(OLD, 1, environment_class="staging")
    heads = (Site(make_sources([here, there])).page(urls.GRID) or "").partition("<thead>")[2].partition("</thead>")[0]
    assert all(f">{word}</span>" in heads for word in ("main", "release/1.2", "lab-1", "staging"))
    alike = (
        (Site(make_sources([here, make_branch_result(MAIN, 1)])).page(urls.GRID) or "")
        .partition("<thead>")[2]
        .partition("</thead>")[0]
    )
    assert ">main<" not in alike
    assert ">lab-1<" not in alike


def test_renamed_scenario_keeps_its_history() -> None:
    """A renamed scenario has one row and one page with the results of both names, and the old URL still works."""
    results = [
        make_branch_result(MAIN, 0, scenario="shard-gone", was="shard-lost"),
        make_branch_result(MAIN, 1, "fail", scenario="shard-lost"),
        make_branch_result(OLD, 0.5, scenario="shard-lost"),
    ]
    made = make_sources(results)
    assert re.findall(r'<tr data-search="([\w-]+)', Site(made).page(urls.GRID) or "") == ["shard-gone"]
    for name in ("shard-gone", "shard-lost"):
        text = render_page_text(made, urls.scenario_page(name))
        assert "fails 1 in 2 runs" in text
        assert "release/1.2" in text
    written = dict(Site(made).every())
    assert {urls.scenario_page("shard-gone"), urls.scenario_page("shard-lost")} <= written.keys()


def test_rename_chains_are_followed() -> None:
    """A chain of renames resolves to the last name, and two scenarios that swapped names keep their own histories."""
    first = [
        make_branch_result(MAIN, 2, scenario="a"),
        make_branch_result(MAIN, 1, scenario="b", was="a"),
        make_branch_result(MAIN, 0, scenario="c", was="b"),
    ]
    assert current_ids(first) == {"a": "c", "b": "c"}
    swapped = [make_branch_result(MAIN, 0, scenario="a", was="b"), make_branch_result(MAIN, 0, scenario="b", was="a")]
    assert current_ids(swapped) == {}
