"""Tests for overview pages with several branches: the protected branch comes first, and all supported ones stay visible."""

from __future__ import annotations

import re
from collections.abc import Sequence

from gate_builders import NOW, make_history, make_overrides, make_policy, make_result, make_run
from msgspec import structs

from meshkit_chaos.clock import ManualClock
from meshkit_chaos.dashboard.data_sources import DashboardSettings, DataSources, GateFiles
from meshkit_chaos.dashboard.monitoring.badges import render_release_badge
from meshkit_chaos.dashboard.page_router import Site
from meshkit_chaos.dashboard.release_readiness.page import load_readiness
from meshkit_chaos.dashboard.shared import page_url_paths
from meshkit_chaos.history.data_model import PastScenario
from meshkit_chaos.history.scenario_renames import RenamingReader, current_ids
from meshkit_chaos.judge.verdict_and_finding_types import VerdictName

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


def extract_headline(made: DataSources, path: str = page_url_paths.READINESS) -> tuple[str, str]:
    """Return the status symbol and the text of a page's headline."""
    top = (Site(made).page(path) or "").partition("<h1>")[2].partition("</h1>")[0]
    sign = re.search(r'href="#sign-([\w-]+)"', top)
    return sign[1] if sign else "", re.sub(r"<[^>]*>", "", top.partition('class="headline">')[2])


def test_lucky_pass_does_not_make_main_ready() -> None:
    """The headline reports three failures in the last ten nightly runs and the passing streak, and the badge is not green."""
    made = make_sources([make_branch_result(MAIN, number, "fail" if number in (2, 5, 8) else "pass") for number in range(12)])
    expected = "main is flaky: it passed its last 2 nightly runs, but 3 of its last 10 nightly runs failed."
    assert extract_headline(made, page_url_paths.BY_BRANCH) == ("inconclusive", expected)
    assert "3 of its last 10 nightly runs failed" in render_release_badge(load_readiness(made))
    assert "#1a6b34" not in render_release_badge(load_readiness(made))
    assert not load_readiness(made).ready


def test_failures_across_scenarios_make_branch_flaky(golden) -> None:
    """The branch is flaky if several scenarios each failed once, although no single scenario is."""
    names = ("a", "b", "c")
    bad = {("a", 2), ("b", 4), ("c", 6)}
    every = [
        make_branch_result(MAIN, n, "fail" if (one, n) in bad else "pass", scenario=one) for n in range(10) for one in names
    ]
    assert extract_headline(make_sources(every))[1] == golden


def test_one_failure_in_ten_nights_leaves_branch_ready(golden) -> None:
    """One failure in the last ten nightly runs leaves a branch ready, and older failures do not count."""
    every = [make_branch_result(MAIN, number, "fail" if number in (4, 11, 12) else "pass") for number in range(14)]
    assert extract_headline(make_sources(every))[0] == "pass"
    assert extract_headline(make_sources(every))[1] == golden


def test_headline_describes_protected_branch(golden) -> None:
    """Later results of a release branch or a pull request do not affect the headline for main or its version."""
    later = [
        make_branch_result(OLD, -0.02, "fail"),
        make_branch_result(("change-1", "1.3"), -0.04, "fail"),
        make_branch_result(("change-1", "1.4-x"), -0.05),
    ]
    made = make_sources([*later, make_branch_result(MAIN, 0), make_branch_result(OLD, 1)])
    assert extract_headline(made)[0] == "pass"
    assert extract_headline(made)[1] == golden
    assert extract_headline(made, page_url_paths.BY_BRANCH)[1] == golden


def test_old_version_uses_results_of_its_current_branch(golden) -> None:
    """Later failures on main do not count against an old version that main once built."""
    once = [make_branch_result(("main", "1.2"), 20 + number) for number in range(3)]
    made = make_sources(
        [
            *(make_branch_result(MAIN, number, "fail") for number in range(5)),
            *(make_branch_result(OLD, n) for n in range(5)),
            *once,
        ]
    )
    assert [one.status for one in load_readiness(made).summaries] == ["regressed", "pass"]
    assert [one.words for one in load_readiness(made).summaries] == golden


def test_gate_checks_build_of_protected_branch() -> None:
    """The decision is about the protected branch's build, even if a pull request ran later."""
    made = make_sources(
        [make_branch_result(("change-1", "1.3"), -0.02, "fail"), make_branch_result(MAIN, 0)], policy=make_policy()
    )
    decision = made.decision()
    assert decision is not None
    assert decision.subject["branch"] == "main"


def test_a_policy_names_its_protected_branches() -> None:
    """A protected branch that the policy names comes first, as main does by default."""
    rules = structs.replace(make_policy(), branches=("develop",))
    ready = load_readiness(
        make_sources([make_branch_result(MAIN, 0), make_branch_result(("develop", "2.0"), 0.1)], policy=rules), by="branch"
    )
    assert [name for name, _ in ready.releases] == ["develop", "main"]


def test_pull_requests_do_not_hide_supported_branches() -> None:
    """Every protected branch keeps its column and its line on the first page, however long ago it ran."""
    changes = [make_branch_result((f"change-{number}", "1.3"), number / 100) for number in range(100)]
    kept = [
        make_branch_result((f"release/1.{number}", f"1.{number}"), 5 + number, "fail" if number == 1 else "pass")
        for number in range(7)
    ]
    made = make_sources([*changes, make_branch_result(MAIN, 1.5), *kept])
    names = [name for name, _ in load_readiness(made, by="branch").releases]
    assert names == ["main", *(f"release/1.{number}" for number in range(7))]
    first = render_page_text(made, page_url_paths.READINESS).partition("Modules by")[0]
    assert all(name in first for name in names)


def test_the_grid_marks_branch_and_environment() -> None:
    """Column headers show the branch and environment class only if they differ between columns."""
    here = make_branch_result(MAIN, 0, environment_class="lab-1")
    there = make_branch_result(OLD, 1, environment_class="staging")
    heads = (Site(make_sources([here, there])).page(page_url_paths.GRID) or "").partition("<thead>")[2].partition("</thead>")[0]
    assert all(f">{word}</span>" in heads for word in ("main", "release/1.2", "lab-1", "staging"))
    alike = (
        (Site(make_sources([here, make_branch_result(MAIN, 1)])).page(page_url_paths.GRID) or "")
        .partition("<thead>")[2]
        .partition("</thead>")[0]
    )
    assert ">main<" not in alike
    assert ">lab-1<" not in alike


OVERRIDES_YAML = """version: 1
overrides:
  - {id: slower, subject: {commit: cmain-0}, scenario: leader-killed, objective: converge-one-leader, accept: {within: 9s},
     reason: on purpose, ticket: MESH-1, author: ann, approver: bo, created: 2026-11-20, expires: 2026-12-01}
"""


def test_waived_release_has_its_own_symbol(golden) -> None:
    """The first page and the badge show a waived release as distinct from passed, failed and inconclusive."""
    file = make_overrides(OVERRIDES_YAML)
    made = make_sources(
        [make_branch_result(MAIN, 0, "fail")], policy=make_policy(), gate_files=GateFiles(overrides=lambda: file)
    )
    sign, sentence = extract_headline(made)
    assert sign == "waived"
    assert sentence == golden
    assert "◇ ready, 1 waived" in render_release_badge(load_readiness(made))


def test_renamed_scenario_keeps_its_history() -> None:
    """A renamed scenario has one row and one page with the results of both names, and the old URL still works."""
    results = [
        make_branch_result(MAIN, 0, scenario="shard-gone", was="shard-lost"),
        make_branch_result(MAIN, 1, "fail", scenario="shard-lost"),
        make_branch_result(OLD, 0.5, scenario="shard-lost"),
    ]
    made = make_sources(results)
    assert re.findall(r'<tr data-search="([\w-]+)', Site(made).page(page_url_paths.GRID) or "") == ["shard-gone"]
    for name in ("shard-gone", "shard-lost"):
        text = render_page_text(made, page_url_paths.scenario_page(name))
        assert "fails 1 in 2" in text
        assert "release/1.2" in text
    assert load_readiness(made).rows[0].cells[0].status == "pass"
    written = dict(Site(made).every())
    assert {page_url_paths.scenario_page("shard-gone"), page_url_paths.scenario_page("shard-lost")} <= written.keys()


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
