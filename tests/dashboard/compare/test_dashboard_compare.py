"""Tests for the comparison page: its defaults, its parameters, and that it reports only significant differences."""

from __future__ import annotations

import random
import re
from collections.abc import Mapping, Sequence
from pathlib import Path

import pytest
from gate_builders import NOW, SECOND, make_history, make_result, make_run
from history_builder import TWO_SCENARIOS, evidence_of, make_variant, open_test_history, write_results_dir
from msgspec import structs

from meshkit_chaos.clock import ManualClock
from meshkit_chaos.dashboard.compare.release_comparison import ReleaseResults, compare_releases, find_best_release
from meshkit_chaos.dashboard.data_sources import DashboardSettings, DataSources
from meshkit_chaos.dashboard.page_router import Site
from meshkit_chaos.dashboard.shared import page_url_paths
from meshkit_chaos.history.archive_extraction import open_stored_results
from meshkit_chaos.history.data_model import PastScenario, ResultQuery
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.history.overview_table_cells import summarise_as_cell
from meshkit_chaos.history.result_overview_queries import DatabaseOverview
from meshkit_chaos.judge.verdict_and_finding_types import VerdictName
from meshkit_chaos.trends.release_grouping import Release


def make_nightly_result(
    number: int, version: str, seconds: float, verdict: VerdictName = "pass", scenario: str = "leader-killed"
) -> PastScenario:
    run = make_run(verdict, prefix=f"R{number}{scenario}", time=(int(seconds * SECOND), int(seconds * SECOND) + SECOND // 4))
    subject = {"version": version, "commit": f"c{number}"}
    hours = 24 * (100 - number)
    return make_result(verdict, scenario=scenario, hours=hours, invocation=f"I{number}", subject=subject, runs=(run,))


def render_compare_text(held: MemoryHistory, parameters: Mapping[str, str] | None = None, *, served: bool = True) -> str:
    """Render the comparison page and return its main text without markup."""
    settings = DashboardSettings(project="mesh", served=served)
    page = Site(DataSources(reader=held, settings=settings, clock=ManualClock(wall_ns=NOW))).page(
        page_url_paths.COMPARE, parameters or {}
    )
    assert page is not None
    return re.sub(r"\s+", " ", re.sub(r"<[^>]*>", " ", page.partition("<main")[2].partition("<footer")[0]))


def make_release_results(name: str, *results: PastScenario) -> ReleaseResults:
    release = Release(name=name, at=0, invocations=tuple(make_history(*results).invocations()))
    return ReleaseResults(release=release, cells=tuple(summarise_as_cell(one) for one in results))


SLOWER_RELEASE_RESULTS = [*(make_nightly_result(number, "1.0", 1 + number % 3 / 10) for number in range(20)),
          *(make_nightly_result(number, "1.1", 2 + number % 3 / 10) for number in range(20, 40))]  # fmt: skip


def test_releases_with_different_injection_windows_are_not_compared(golden) -> None:
    """The first release with an injection window may only seem slower, because the previous one was not measured at those
    offsets.
    """

    def spread(results: Sequence[PastScenario]) -> list[PastScenario]:
        return [
            structs.replace(one, runs=tuple(structs.replace(run, moment=1, spread=10 * SECOND) for run in one.runs))
            for one in results
        ]

    old, new = SLOWER_RELEASE_RESULTS[:20], SLOWER_RELEASE_RESULTS[20:]
    (row,) = compare_releases(
        "t", make_release_results("1.0", *old), make_release_results("1.1", *spread(new)), page_path="x"
    ).rows
    assert not row.changed
    assert row.difference == golden
    (row,) = compare_releases(
        "t", make_release_results("1.0", *spread(old)), make_release_results("1.1", *spread(new)), page_path="x"
    ).rows
    assert row.changed


def test_default_page_compares_builds_and_releases() -> None:
    """By default, the server and the export compare the newest build and the newest release with their predecessors."""
    for served in (True, False):
        shown = render_compare_text(make_history(*SLOWER_RELEASE_RESULTS), served=served)
        assert "The newest build and the previous build" in shown
        assert "slower in at least 100 % of pairs" in shown
        assert "passed, so there is nothing to compare" in shown


def test_export_says_that_selection_needs_a_server() -> None:
    """An export points to the serve command, because nothing could handle a form."""
    held = make_history(*SLOWER_RELEASE_RESULTS)
    assert "meshkit-chaos dashboard serve" in render_compare_text(held, served=False)
    assert "meshkit-chaos dashboard serve" not in render_compare_text(held)


def test_failing_night_is_compared_with_last_pass() -> None:
    """A failing nightly run is compared with the last one that passed, not with the previous failure."""
    bad = [make_nightly_result(number, "1.1", 7, "fail") for number in (40, 41)]
    shown = render_compare_text(make_history(*SLOWER_RELEASE_RESULTS, *bad))
    section = shown.partition("the last one that passed")[2]
    assert "c39" in section
    assert "pass became fail" in section
    assert "none of the newest 2 invocations passed" in render_compare_text(make_history(*bad))


def test_default_comparison_stays_on_one_branch() -> None:
    """A nightly run of a release branch is never chosen as the previous build or the last pass of main."""
    main = [
        _with_branch(make_nightly_result(number, "1.1", 1 if number < 3 else 7, "pass" if number < 3 else "fail"), "main")
        for number in range(6)
    ]
    other = _with_branch(make_nightly_result(7, "1.0", 1), "release/1.0")
    shown = render_compare_text(make_history(*main, other, _with_branch(make_nightly_result(8, "1.1", 7, "fail"), "main")))
    build, good = shown.partition("the last one that passed")[::2]
    assert "c5" in build
    assert "c2" in good
    assert "c7" not in build.partition("The newest build")[2]
    only = make_history(
        _with_branch(make_nightly_result(1, "1.1", 7, "fail"), "main"),
        other,
        _with_branch(make_nightly_result(8, "1.1", 7, "fail"), "main"),
    )
    assert "none of the newest 2 invocations of main passed" in render_compare_text(only)
    twice = make_history(
        _with_branch(make_nightly_result(1, "1.1", 1), "main"), _with_branch(make_nightly_result(8, "1.1", 7, "fail"), "main")
    )
    assert "is the previous build, which is compared above" in render_compare_text(twice)


def _with_branch(one: PastScenario, branch: str) -> PastScenario:
    return structs.replace(one, subject={**one.subject, "branch": branch})


def test_newest_release_is_compared_with_best_release(golden) -> None:
    """Comparing with the best release reveals a gradual decline over several releases."""
    best = [make_nightly_result(number, "0.9", 1.0) for number in range(20)]
    flaky = [make_nightly_result(number, "1.0", 1.0, "fail" if number % 2 else "pass") for number in range(20, 40)]
    newest = [make_nightly_result(number, "1.1", 1.0, "fail" if number % 3 else "pass") for number in range(40, 60)]
    shown = render_compare_text(make_history(*best, *flaky, *newest))
    section = shown.partition("The newest release and the best one")[2]
    assert "0.9" in section
    assert section == golden


def test_releases_can_be_selected_by_name() -> None:
    """All scenarios of both releases are shown, including those without a significant difference."""
    steady = [make_nightly_result(number, "1.0" if number < 20 else "1.1", 1.0, scenario="steady") for number in range(40)]
    held = make_history(*SLOWER_RELEASE_RESULTS, *steady)
    shown = render_compare_text(held, {"before": "release:1.0", "after": "release:1.1"})
    assert "1 of 2 scenarios differ" in shown
    assert "no significant difference" in shown
    assert "fails 0 in 20, 95 % confidence interval 0-17 %" in shown


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("release:1.0", "release:nobody"),
        ("run:nobody", "run:R1leader-killed1"),
        ("I1", "nothing"),
        ("release:1.0", "I1"),
        ("run:", "run:"),
        ("\x00", "'"),
    ],
)
def test_unknown_or_mismatched_names_give_no_comparison(before: str, after: str) -> None:
    """An unknown name, or two names of different kinds, gives an explanation instead of a comparison."""
    shown = render_compare_text(make_history(*SLOWER_RELEASE_RESULTS), {"before": before, "after": after})
    assert "at least one of them was not found" in shown or "two invocations" in shown
    assert "differ:" not in shown


def test_two_runs_are_shown_with_their_timelines(tmp_path: Path) -> None:
    """Both timelines are drawn from their evidence, and their element ids do not collide."""
    with open_test_history(tmp_path / "history") as held:
        for number in range(2):
            held.add(write_results_dir(make_variant(evidence_of(TWO_SCENARIOS), number * 90_000), tmp_path / f"out{number}"))
        runs = [run.run for one in held.results(ResultQuery()) for run in one.runs][:2]
        made_of = DataSources(
            reader=DatabaseOverview(held.database),
            settings=DashboardSettings(project="mesh", served=True),
            clock=ManualClock(wall_ns=NOW),
            evidence=lambda invocation: open_stored_results(held.database, held.store, invocation),
        )
        page = Site(made_of).page(page_url_paths.COMPARE, {"before": f"run:{runs[1]}", "after": f"run:{runs[0]}"}) or ""
        assert page.count("Times are in seconds from") == 2
        assert "Two runs" in page
        ids = re.findall(r' id="([^"]*)"', page)
        assert len(ids) == len(set(ids))


def test_runs_without_evidence_are_compared_from_index() -> None:
    """The intervals from the index are compared, and each missing chart is explained."""
    shown = render_compare_text(
        make_history(*SLOWER_RELEASE_RESULTS), {"before": "run:R1leader-killed1", "after": "run:R30leader-killed1"}
    )
    assert "slower by at least" in shown
    assert shown.count("The evidence of this run is not available") == 2


def test_equal_releases_rarely_differ() -> None:
    """At most three of 200 pairs of releases from one distribution show a difference. The stated error rate is 1 in 100."""
    wrong = 0
    for seed in range(200):
        chance = random.Random(seed)

        def some(first: int, chance: random.Random = chance) -> list[PastScenario]:
            return [
                make_nightly_result(
                    first + number, "v", chance.gammavariate(40, 0.03), "fail" if chance.random() < 0.1 else "pass"
                )
                for number in range(12)
            ]

        wrong += (
            "0 of"
            not in compare_releases(
                "t", make_release_results("a", *some(0)), make_release_results("b", *some(20)), page_path="x"
            ).sentence
        )
    assert wrong <= 3


def test_best_of_several_releases_needs_stronger_evidence() -> None:
    """A difference that is significant for one pair is not for the best of several releases, which may just have been lucky."""
    lucky = make_release_results("a", *(make_nightly_result(number, "a", 1) for number in range(12)))
    newest = make_release_results(
        "b", *(make_nightly_result(20 + number, "b", 1, "fail" if number < 8 else "pass") for number in range(12))
    )
    assert "1 of 1" in compare_releases("t", lucky, newest, page_path="x").sentence
    assert "0 of 1" in compare_releases("t", lucky, newest, page_path="x", pool_size=4).sentence


def test_scenario_in_only_one_release_is_reported() -> None:
    """A scenario that only one release ran counts neither as equal nor as a pass for the other."""
    made = compare_releases(
        "t",
        make_release_results("a", make_nightly_result(1, "a", 1)),
        make_release_results("b", make_nightly_result(2, "b", 1, scenario="new")),
        page_path="x",
    )
    assert [(row.scenario, row.before is None, row.after is None) for row in made.rows] == [
        ("leader-killed", False, True),
        ("new", True, False),
    ]
    assert {row.difference for row in made.rows} == {"only on one side"}


def test_a_release_without_evidence_is_not_the_best() -> None:
    """A release without results has no failures, but is never chosen as the best."""
    empty, bad = make_release_results("empty"), make_release_results("bad", make_nightly_result(1, "bad", 7, "fail"))
    assert find_best_release([empty, bad]) is bad
    assert find_best_release([empty]) is None


def test_form_preselects_the_compared_invocations() -> None:
    """With two branches, the form selects the compared invocations, not simply the two newest."""
    own = {"version": "1.1", "branch": "main"}
    nights = [make_result("pass", hours=2 + 24 * n, subject={**own, "commit": f"c{n}"}, invocation=f"M{n}") for n in range(2)]
    between = make_result("pass", hours=3, subject={**own, "branch": "release", "commit": "r"}, invocation="B")
    settings = DashboardSettings(project="mesh", served=True)
    made = DataSources(reader=make_history(*nights, between), settings=settings, clock=ManualClock(wall_ns=NOW))
    page = Site(made).page(page_url_paths.COMPARE) or ""
    assert re.findall(r'<option value="([^"]*)" selected', page) == ["M1", "M0"]
