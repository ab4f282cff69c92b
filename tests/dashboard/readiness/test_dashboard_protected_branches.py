"""Tests for overview pages with several branches: the protected branch comes first, and all supported ones stay visible."""

from __future__ import annotations

import re
from collections.abc import Sequence

from gate_worlds import NOW, history, one_run, overrides, policy, result
from msgspec import structs

from meshkit_chaos.clock import ManualClock
from meshkit_chaos.dashboard.data_sources import DashboardSettings, DataSources, GateFiles
from meshkit_chaos.dashboard.monitoring.badges import render_release_badge
from meshkit_chaos.dashboard.page_router import Site
from meshkit_chaos.dashboard.readiness.page import load_readiness
from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.history.data_model import PastScenario
from meshkit_chaos.history.scenario_renames import RenamingReader, current_ids
from meshkit_chaos.judge.verdict import VerdictName

MAIN, OLD = ("main", "1.3"), ("release/1.2", "1.2")


def night(which: tuple[str, str], number: float, verdict: VerdictName = "pass", **changes: object) -> PastScenario:
    """Return a result of a branch from ``number`` nights ago. Each result has its own build."""
    branch, version = which
    name = f"{branch}-{number}".replace("/", "-")
    subject = {"branch": branch, "version": version, "commit": f"c{name}"}
    runs = (one_run(verdict, prefix=f"{name}-{changes.get('scenario', '')}"),)
    told: dict[str, object] = {"modules": ("m",), "invocation": name, "subject": subject, "runs": runs}
    return result(verdict, hours=24 * number + 2, **{**told, **changes})  # type: ignore[arg-type]  # each test passes valid fields


def sources(results: Sequence[PastScenario], **more: object) -> DataSources:
    settings = DashboardSettings(project="mesh", policy=more.pop("policy", None))  # type: ignore[arg-type]  # as above
    return DataSources(reader=RenamingReader(history(*results)), settings=settings, clock=ManualClock(wall_ns=NOW), **more)  # type: ignore[arg-type]  # as above


def text_of(made: DataSources, path: str) -> str:
    page = Site(made).page(path) or ""
    return re.sub(r"\s+", " ", re.sub(r"<[^>]*>", " ", page.partition("<main")[2].partition("<footer")[0]))


def headline(made: DataSources, path: str = paths.READINESS) -> tuple[str, str]:
    """Return the status symbol and the text of a page's headline."""
    top = (Site(made).page(path) or "").partition("<h1>")[2].partition("</h1>")[0]
    sign = re.search(r'href="#sign-([\w-]+)"', top)
    return sign[1] if sign else "", re.sub(r"<[^>]*>", "", top.partition('class="headline">')[2])


def test_a_lucky_night_does_not_make_main_ready() -> None:
    """The headline reports three failures in the last ten nightly runs and the passing streak, and the badge is not green."""
    made = sources([night(MAIN, number, "fail" if number in (2, 5, 8) else "pass") for number in range(12)])
    said = "main is flaky: it passed its last 2 nightly runs, but 3 of its last 10 nightly runs failed."
    assert headline(made, paths.BY_BRANCH) == ("inconclusive", said)
    assert "3 of its last 10 nightly runs failed" in render_release_badge(load_readiness(made))
    assert "#1a6b34" not in render_release_badge(load_readiness(made))
    assert not load_readiness(made).ready


def test_failures_of_several_scenarios_are_counted_by_the_night(golden) -> None:
    """The branch is flaky if several scenarios each failed once, although no single scenario is."""
    names = ("a", "b", "c")
    bad = {("a", 2), ("b", 4), ("c", 6)}
    every = [night(MAIN, n, "fail" if (one, n) in bad else "pass", scenario=one) for n in range(10) for one in names]
    assert headline(sources(every))[1] == golden


def test_one_bad_night_among_ten_leaves_it_ready(golden) -> None:
    """One failure in the last ten nightly runs leaves a branch ready, and older failures do not count."""
    every = [night(MAIN, number, "fail" if number in (4, 11, 12) else "pass") for number in range(14)]
    assert headline(sources(every))[0] == "pass"
    assert headline(sources(every))[1] == golden


def test_the_headline_is_of_the_protected_branch_and_not_of_whoever_finished_last(golden) -> None:
    """Later results of a release branch or a pull request do not affect the headline for main or its version."""
    later = [night(OLD, -0.02, "fail"), night(("change-1", "1.3"), -0.04, "fail"), night(("change-1", "1.4-x"), -0.05)]
    made = sources([*later, night(MAIN, 0), night(OLD, 1)])
    assert headline(made)[0] == "pass"
    assert headline(made)[1] == golden
    assert headline(made, paths.BY_BRANCH)[1] == golden


def test_an_old_version_has_the_nights_of_the_branch_that_builds_it_now(golden) -> None:
    """Later failures on main do not count against an old version that main once built."""
    once = [night(("main", "1.2"), 20 + number) for number in range(3)]
    made = sources([*(night(MAIN, number, "fail") for number in range(5)), *(night(OLD, n) for n in range(5)), *once])
    assert [one.status for one in load_readiness(made).summaries] == ["regressed", "pass"]
    assert [one.words for one in load_readiness(made).summaries] == golden


def test_the_gate_is_asked_of_the_build_that_the_protected_branch_tested() -> None:
    """The decision is about the protected branch's build, even if a pull request ran later."""
    made = sources([night(("change-1", "1.3"), -0.02, "fail"), night(MAIN, 0)], policy=policy())
    decision = made.decision()
    assert decision is not None
    assert decision.subject["branch"] == "main"


def test_a_policy_names_its_protected_branches() -> None:
    """A protected branch that the policy names comes first, as main does by default."""
    rules = structs.replace(policy(), branches=("develop",))
    ready = load_readiness(sources([night(MAIN, 0), night(("develop", "2.0"), 0.1)], policy=rules), by="branch")
    assert [name for name, _ in ready.releases] == ["develop", "main"]


def test_a_hundred_pull_requests_push_no_supported_branch_out_of_sight() -> None:
    """Every protected branch keeps its column and its line on the first page, however long ago it ran."""
    changes = [night((f"change-{number}", "1.3"), number / 100) for number in range(100)]
    kept = [night((f"release/1.{number}", f"1.{number}"), 5 + number, "fail" if number == 1 else "pass") for number in range(7)]
    made = sources([*changes, night(MAIN, 1.5), *kept])
    names = [name for name, _ in load_readiness(made, by="branch").releases]
    assert names == ["main", *(f"release/1.{number}" for number in range(7))]
    first = text_of(made, paths.READINESS).partition("Modules by")[0]
    assert all(name in first for name in names)


def test_the_grid_marks_branch_and_environment() -> None:
    """Column headers show the branch and environment class only if they differ between columns."""
    here = night(MAIN, 0, environment_class="lab-1")
    there = night(OLD, 1, environment_class="staging")
    heads = (Site(sources([here, there])).page(paths.GRID) or "").partition("<thead>")[2].partition("</thead>")[0]
    assert all(f">{word}</span>" in heads for word in ("main", "release/1.2", "lab-1", "staging"))
    alike = (Site(sources([here, night(MAIN, 1)])).page(paths.GRID) or "").partition("<thead>")[2].partition("</thead>")[0]
    assert ">main<" not in alike
    assert ">lab-1<" not in alike


GRANTED = """version: 1
overrides:
  - {id: slower, subject: {commit: cmain-0}, scenario: leader-killed, objective: converge-one-leader, accept: {within: 9s},
     reason: on purpose, ticket: MESH-1, author: ann, approver: bo, created: 2026-11-20, expires: 2026-12-01}
"""


def test_a_waived_release_has_a_sign_of_its_own(golden) -> None:
    """The first page and the badge show a waived release as distinct from passed, failed and inconclusive."""
    file = overrides(GRANTED)
    made = sources([night(MAIN, 0, "fail")], policy=policy(), gate_files=GateFiles(overrides=lambda: file))
    sign, said = headline(made)
    assert sign == "waived"
    assert said == golden
    assert "◇ ready, 1 waived" in render_release_badge(load_readiness(made))


def test_a_renamed_scenario_keeps_its_past() -> None:
    """A renamed scenario has one row and one page with the results of both names, and the old URL still works."""
    results = [
        night(MAIN, 0, scenario="shard-gone", was="shard-lost"),
        night(MAIN, 1, "fail", scenario="shard-lost"),
        night(OLD, 0.5, scenario="shard-lost"),
    ]
    made = sources(results)
    assert re.findall(r'<tr data-search="([\w-]+)', Site(made).page(paths.GRID) or "") == ["shard-gone"]
    for name in ("shard-gone", "shard-lost"):
        said = text_of(made, paths.scenario_page(name))
        assert "fails 1 in 2" in said
        assert "release/1.2" in said
    assert load_readiness(made).rows[0].cells[0].status == "pass"
    written = dict(Site(made).every())
    assert {paths.scenario_page("shard-gone"), paths.scenario_page("shard-lost")} <= written.keys()


def test_names_are_followed_as_far_as_they_lead() -> None:
    """A chain of renames resolves to the last name, and two scenarios that swapped names keep their own histories."""
    first = [night(MAIN, 2, scenario="a"), night(MAIN, 1, scenario="b", was="a"), night(MAIN, 0, scenario="c", was="b")]
    assert current_ids(first) == {"a": "c", "b": "c"}
    swapped = [night(MAIN, 0, scenario="a", was="b"), night(MAIN, 0, scenario="b", was="a")]
    assert current_ids(swapped) == {}
