"""Tests for the one comparison, and for the page that shows it."""

import random
import re
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources
from meshkit_chaos.history.files.extraction import open_stored_results
from meshkit_chaos.history.index.overview import DatabaseOverview
from meshkit_chaos.history.model import ResultQuery
from meshkit_chaos.history.trends.comparison import compare_results
from tests.support.dashboard.page_reading import make_sources, page_text
from tests.support.gate.gate_builders import NOW, SECOND, make_result, make_run
from tests.support.history.history_builder import TWO_SCENARIOS, evidence_of, make_variant, open_test_history, write_results_dir


def night(number, seconds=1.0, verdict="pass", *, scenario="leader-killed", version="1.0", branch="main", **run):
    time = int(seconds * SECOND), int(seconds * SECOND) + SECOND // 4
    runs = (make_run(verdict, prefix=f"R{number}{scenario}", time=time, **run),)
    subject = {"version": version, "commit": f"c{number:06}".ljust(40, "0"), "branch": branch}
    return make_result(
        verdict, scenario=scenario, hours=24 * (100 - number), invocation=f"I{number}", subject=subject, runs=runs
    )


SLOWER = [night(number, (1 if number < 20 else 2) + number % 3 / 10, version=f"1.{number // 20}") for number in range(40)]


def test_the_worst_change_comes_first_with_its_size():
    """A change that is not proven is still a change."""
    before = [night(number, scenario=name) for number in range(22) for name in "abcd"]
    after = [
        *(night(number, 0.5, scenario="a") for number in range(29)),
        *(night(number, 2.4, scenario="b") for number in range(29)),
        *(night(number, 1, "fail" if number < 2 else "pass", scenario="c") for number in range(29)),
        *(night(number, 1, "fail" if number < 11 else "pass", scenario="d") for number in range(29)),
    ]
    assert [(row.scenario, row.direction, row.difference) for row in compare_results(before, after) if row.size] == [
        ("d", "worse", "0 % → 38 % failed (proven)"),
        ("c", "worse", "0 % → 7 % failed (not proven)"),
        ("b", "worse", "1–1.25 s → 2.4–2.65 s (proven)"),
        ("a", "better", "1–1.25 s → 500–750 ms (proven)"),
    ]


def test_equal_systems_rarely_have_a_proven_difference():
    """The stated error rate is 5 in 100."""
    chance = random.Random(1)

    def release():
        return [
            night(number, chance.gammavariate(40, 0.03), "fail" if chance.random() < 0.1 else "pass") for number in range(12)
        ]

    assert sum(any(row.proven for row in compare_results(release(), release())) for _ in range(200)) <= 10


def test_other_injection_windows_prove_nothing():
    """The earlier release was not measured at those offsets."""
    row = compare_results(SLOWER[:20], [night(number, 2, moment=1, spread=10 * SECOND) for number in range(20)])[0]
    assert (row.direction, row.proven) == ("worse", False)
    assert "the injection windows differ" in row.difference


def test_a_missing_or_invalidated_result_is_never_unchanged():
    """Neither has a time or a failure rate."""
    rows = compare_results([night(1, invalidated="wrong build"), night(1, scenario="gone")], [night(2)])
    assert {row.scenario: row.direction for row in rows if not row.objective} == {"gone": "unknown", "leader-killed": "unknown"}
    assert all(row.before.lo is None for row in rows if row.scenario == "leader-killed")


def test_default_comparisons_follow_the_default_branch(golden):
    """A newer run on a feature branch, with the same version, changes nothing."""
    results = [*SLOWER, *(night(number, 7, "fail", version="1.1") for number in (40, 41))]
    text = page_text(make_sources(*results, served=False), "compare.html")
    assert text == page_text(make_sources(*results, night(42, version="1.1", branch="topic"), served=False), "compare.html")
    assert text == golden


@pytest.mark.parametrize("before", ["release:1.0", "c000001", "I1", "run:R1leader-killed1"])
@pytest.mark.parametrize("after", ["release:1.1", "c000030", "I30", "run:R30leader-killed1"])
def test_any_two_kinds_can_be_compared(before, after):
    """A release, a commit, an invocation and a run are all sets of results."""
    assert re.search(r"worse: 1\S+ s → 2\S+ s", page_text(make_sources(*SLOWER), "compare.html", before=before, after=after))


@pytest.mark.parametrize("name", ["release:nobody", "run:nobody", "run:", "nothing", "\x00", "'"])
def test_an_unknown_name_is_reported(name):
    """The page says what it accepts."""
    assert "The history has no results for" in page_text(make_sources(*SLOWER), "compare.html", before="I1", after=name)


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
        page = Site(made_of).page(urls.COMPARE, {"before": f"run:{runs[1]}", "after": f"run:{runs[0]}"}) or ""
        assert page.count("Times are in seconds from") == 2
        ids = re.findall(r' id="([^"]*)"', page)
        assert len(ids) == len(set(ids))
