"""Tests for the comparison page: its defaults, its parameters, and that it reports only significant differences."""

from __future__ import annotations

import random
import re
from collections.abc import Mapping, Sequence
from pathlib import Path

import pytest
from gate_worlds import NOW, SECOND, history, one_run, result
from history_builder import TWO, evidence_of, opened, variant, written
from msgspec import structs

from meshkit_chaos.clock import ManualClock
from meshkit_chaos.dashboard.compare.release_comparison import ReleaseResults, compare_releases, find_best_release
from meshkit_chaos.dashboard.data_sources import DashboardSettings, DataSources
from meshkit_chaos.dashboard.page_router import Site
from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.dashboard.shared.releases import Release
from meshkit_chaos.history.archive_extraction import open_stored_results
from meshkit_chaos.history.data_model import PastScenario, ResultQuery
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.history.result_summaries import summarise_as_cell
from meshkit_chaos.history.summary_reader import DatabaseOverview
from meshkit_chaos.judge.verdict import VerdictName


def night(
    number: int, version: str, seconds: float, verdict: VerdictName = "pass", scenario: str = "leader-killed"
) -> PastScenario:
    run = one_run(verdict, prefix=f"R{number}{scenario}", time=(int(seconds * SECOND), int(seconds * SECOND) + SECOND // 4))
    subject = {"version": version, "commit": f"c{number}"}
    hours = 24 * (100 - number)
    return result(verdict, scenario=scenario, hours=hours, invocation=f"I{number}", subject=subject, runs=(run,))


def text_of(held: MemoryHistory, parameters: Mapping[str, str] | None = None, *, served: bool = True) -> str:
    """Render the comparison page and return its main text without markup."""
    settings = DashboardSettings(project="mesh", served=served)
    page = Site(DataSources(reader=held, settings=settings, clock=ManualClock(wall_ns=NOW))).page(
        paths.COMPARE, parameters or {}
    )
    assert page is not None
    return re.sub(r"\s+", " ", re.sub(r"<[^>]*>", " ", page.partition("<main")[2].partition("<footer")[0]))


def of(name: str, *results: PastScenario) -> ReleaseResults:
    release = Release(name=name, at=0, invocations=tuple(history(*results).invocations()))
    return ReleaseResults(release=release, cells=tuple(summarise_as_cell(one) for one in results))


SLOWER = [*(night(number, "1.0", 1 + number % 3 / 10) for number in range(20)),
          *(night(number, "1.1", 2 + number % 3 / 10) for number in range(20, 40))]  # fmt: skip


def test_releases_that_struck_at_other_moments_are_not_compared(golden) -> None:
    """The first release with an injection window may only seem slower, because the previous one was not measured at those
    offsets.
    """

    def spread(results: Sequence[PastScenario]) -> list[PastScenario]:
        return [
            structs.replace(one, runs=tuple(structs.replace(run, moment=1, spread=10 * SECOND) for run in one.runs))
            for one in results
        ]

    old, new = SLOWER[:20], SLOWER[20:]
    (row,) = compare_releases("t", of("1.0", *old), of("1.1", *spread(new)), page_path="x").rows
    assert not row.changed
    assert row.difference == golden
    (row,) = compare_releases("t", of("1.0", *spread(old)), of("1.1", *spread(new)), page_path="x").rows
    assert row.changed


def test_unasked_it_compares_builds_and_releases() -> None:
    """By default, the server and the export compare the newest build and the newest release with their predecessors."""
    for served in (True, False):
        shown = text_of(history(*SLOWER), served=served)
        assert "The newest build and the previous build" in shown
        assert "slower in at least 100 % of pairs" in shown
        assert "passed, so there is nothing to compare" in shown


def test_files_say_that_choosing_needs_a_server() -> None:
    """An export points to the serve command, because nothing could handle a form."""
    held = history(*SLOWER)
    assert "meshkit-chaos dashboard serve" in text_of(held, served=False)
    assert "meshkit-chaos dashboard serve" not in text_of(held)


def test_the_newest_night_stands_beside_the_last_that_passed() -> None:
    """A failing nightly run is compared with the last one that passed, not with the previous failure."""
    bad = [night(number, "1.1", 7, "fail") for number in (40, 41)]
    shown = text_of(history(*SLOWER, *bad))
    section = shown.partition("the last one that passed")[2]
    assert "c39" in section
    assert "pass became fail" in section
    assert "none of the newest 2 invocations passed" in text_of(history(*bad))


def test_unasked_it_stays_on_one_branch() -> None:
    """A nightly run of a release branch is never chosen as the previous build or the last pass of main."""
    main = [_on(night(number, "1.1", 1 if number < 3 else 7, "pass" if number < 3 else "fail"), "main") for number in range(6)]
    other = _on(night(7, "1.0", 1), "release/1.0")
    shown = text_of(history(*main, other, _on(night(8, "1.1", 7, "fail"), "main")))
    build, good = shown.partition("the last one that passed")[::2]
    assert "c5" in build
    assert "c2" in good
    assert "c7" not in build.partition("The newest build")[2]
    only = history(_on(night(1, "1.1", 7, "fail"), "main"), other, _on(night(8, "1.1", 7, "fail"), "main"))
    assert "none of the newest 2 invocations of main passed" in text_of(only)
    twice = history(_on(night(1, "1.1", 1), "main"), _on(night(8, "1.1", 7, "fail"), "main"))
    assert "is the previous build, which is compared above" in text_of(twice)


def _on(one: PastScenario, branch: str) -> PastScenario:
    return structs.replace(one, subject={**one.subject, "branch": branch})


def test_the_best_release_is_compared_with_where_it_is_another(golden) -> None:
    """Comparing with the best release reveals a gradual decline over several releases."""
    best = [night(number, "0.9", 1.0) for number in range(20)]
    flaky = [night(number, "1.0", 1.0, "fail" if number % 2 else "pass") for number in range(20, 40)]
    newest = [night(number, "1.1", 1.0, "fail" if number % 3 else "pass") for number in range(40, 60)]
    shown = text_of(history(*best, *flaky, *newest))
    section = shown.partition("The newest release and the best one")[2]
    assert "0.9" in section
    assert section == golden


def test_two_releases_are_asked_for_by_name() -> None:
    """All scenarios of both releases are shown, including those without a significant difference."""
    steady = [night(number, "1.0" if number < 20 else "1.1", 1.0, scenario="steady") for number in range(40)]
    held = history(*SLOWER, *steady)
    shown = text_of(held, {"before": "release:1.0", "after": "release:1.1"})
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
def test_what_is_not_there_is_compared_with_nothing(before: str, after: str) -> None:
    """An unknown name, or two names of different kinds, gives an explanation instead of a comparison."""
    shown = text_of(history(*SLOWER), {"before": before, "after": after})
    assert "at least one of them was not found" in shown or "two invocations" in shown
    assert "differ:" not in shown


def test_two_runs_stand_beside_each_other_with_their_drawings(tmp_path: Path) -> None:
    """Both timelines are drawn from their evidence, and their element ids do not collide."""
    with opened(tmp_path / "history") as held:
        for number in range(2):
            held.add(written(variant(evidence_of(TWO), number * 90_000), tmp_path / f"out{number}"))
        runs = [run.run for one in held.results(ResultQuery()) for run in one.runs][:2]
        made_of = DataSources(
            reader=DatabaseOverview(held.database),
            settings=DashboardSettings(project="mesh", served=True),
            clock=ManualClock(wall_ns=NOW),
            evidence=lambda invocation: open_stored_results(held.database, held.store, invocation),
        )
        page = Site(made_of).page(paths.COMPARE, {"before": f"run:{runs[1]}", "after": f"run:{runs[0]}"}) or ""
        assert page.count("Times are in seconds from") == 2
        assert "Two runs" in page
        ids = re.findall(r' id="([^"]*)"', page)
        assert len(ids) == len(set(ids))


def test_runs_without_evidence_are_compared_by_what_the_index_knows() -> None:
    """The intervals from the index are compared, and each missing chart is explained."""
    shown = text_of(history(*SLOWER), {"before": "run:R1leader-killed1", "after": "run:R30leader-killed1"})
    assert "slower by at least" in shown
    assert shown.count("the evidence bundle of this run is not available") == 2


def test_equal_releases_seldom_differ() -> None:
    """At most three of 200 pairs of releases from one distribution show a difference. The stated error rate is 1 in 100."""
    wrong = 0
    for seed in range(200):
        chance = random.Random(seed)

        def some(first: int, chance: random.Random = chance) -> list[PastScenario]:
            return [
                night(first + number, "v", chance.gammavariate(40, 0.03), "fail" if chance.random() < 0.1 else "pass")
                for number in range(12)
            ]

        wrong += "0 of" not in compare_releases("t", of("a", *some(0)), of("b", *some(20)), page_path="x").sentence
    assert wrong <= 3


def test_the_luckiest_of_several_is_not_a_release_that_the_newest_is_worse_than() -> None:
    """A difference that is significant for one pair is not for the best of several releases, which may just have been lucky."""
    lucky = of("a", *(night(number, "a", 1) for number in range(12)))
    newest = of("b", *(night(20 + number, "b", 1, "fail" if number < 8 else "pass") for number in range(12)))
    assert "1 of 1" in compare_releases("t", lucky, newest, page_path="x").sentence
    assert "0 of 1" in compare_releases("t", lucky, newest, page_path="x", pool_size=4).sentence


def test_a_scenario_of_one_release_only_is_told() -> None:
    """A scenario that only one release ran counts neither as equal nor as a pass for the other."""
    made = compare_releases("t", of("a", night(1, "a", 1)), of("b", night(2, "b", 1, scenario="new")), page_path="x")
    assert [(row.scenario, row.before is None, row.after is None) for row in made.rows] == [
        ("leader-killed", False, True),
        ("new", True, False),
    ]
    assert {row.difference for row in made.rows} == {"only on one side"}


def test_a_release_without_evidence_is_not_the_best() -> None:
    """A release without results has no failures, but is never chosen as the best."""
    empty, bad = of("empty"), of("bad", night(1, "bad", 7, "fail"))
    assert find_best_release([empty, bad]) is bad
    assert find_best_release([empty]) is None


def test_the_form_offers_what_is_shown() -> None:
    """With two branches, the form selects the compared invocations, not simply the two newest."""
    own = {"version": "1.1", "branch": "main"}
    nights = [result("pass", hours=2 + 24 * n, subject={**own, "commit": f"c{n}"}, invocation=f"M{n}") for n in range(2)]
    between = result("pass", hours=3, subject={**own, "branch": "release", "commit": "r"}, invocation="B")
    settings = DashboardSettings(project="mesh", served=True)
    made = DataSources(reader=history(*nights, between), settings=settings, clock=ManualClock(wall_ns=NOW))
    page = Site(made).page(paths.COMPARE) or ""
    assert re.findall(r'<option value="([^"]*)" selected', page) == ["M1", "M0"]
