"""Tests for the page of a scenario that runs on several branches: it describes one branch and lists the others separately."""

import re
from collections.abc import Sequence

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.pages.scenario.gate_power import estimate_gate_power
from meshkit_chaos.dashboard.pages.scenario.result_rows import build_result_rows, describe_repeats
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.history.trends.formats import group_by_branch
from meshkit_chaos.verdict.model import VerdictName
from tests.support.gate.gate_builders import NOW, SECOND, make_history, make_policy, make_result, make_run

MAIN = {"version": "1.1", "branch": "main"}
RELEASE = {"version": "1.0", "branch": "release/1.0"}
WITH_REGRESSION = b"""version: 1
match: commit
requirements: [{id: all, scenarios: [leader-killed], regression: on}]
regression: {false_alarms: 5%, until_baseline: absolute-only,
  baseline: {subject: {branch: main}, releases_by: version, lag: 0s}}
"""


def make_branch_results(
    subject: dict[str, str], count: int, *, verdict: VerdictName = "pass", hour: float = 0, time: float = 1.0, runs: int = 1
) -> list[PastScenario]:
    """Return one result per night for one branch, newest first, each of a different build."""
    name = subject.get("branch", "none")
    took = (int(time * SECOND), int(time * SECOND) + SECOND // 4)
    return [
        make_result(
            verdict,
            hours=24 * night + 2 + hour,
            invocation=f"{name}{night}".replace("/", "-"),
            subject=subject | {"commit": f"{name[:1]}{night:06}{subject.get('version')}"},
            runs=tuple(make_run(verdict, number, prefix=f"{name[:1]}{night}x", time=took) for number in range(runs)),
        )
        for night in range(count)
    ]


def merge_newest_first(*several: Sequence[PastScenario]) -> list[PastScenario]:
    return sorted((one for ones in several for one in ones), key=lambda one: -one.at)


def render_scenario_text(results: Sequence[PastScenario]) -> str:
    page = render_scenario_html(results)
    return re.sub(r"\s+", " ", re.sub(r"<[^>]*>", " ", page.partition("<main")[2].partition("<footer")[0]))


def render_scenario_html(results: Sequence[PastScenario]) -> str:
    made_of = DataSources(
        reader=make_history(*results), settings=DashboardSettings(project="mesh"), clock=ManualClock(wall_ns=NOW)
    )
    return Site(made_of).page(urls.scenario_page("leader-killed")) or ""


def test_failure_rates_are_not_pooled_across_branches() -> None:
    """Ten passes on main and nine failures on a release branch show as 0 in 10 and 9 in 9, never as 9 in 19."""
    text = render_scenario_text(
        merge_newest_first(make_branch_results(MAIN, 10), make_branch_results(RELEASE, 9, verdict="fail", hour=12))
    )
    assert "results on main, this scenario fails 0 in 10 runs, 95 % confidence interval" in text
    assert re.search(r"release/1\.0 .{0,60}fails 9 in 9 runs, 95 % confidence interval", text)
    assert "in 19" not in text


def test_passes_on_main_do_not_hide_release_branch_failures() -> None:
    """The three failures of a release branch are shown with its latest verdict, despite forty passes on main."""
    page = render_scenario_html(
        merge_newest_first(make_branch_results(MAIN, 40), make_branch_results(RELEASE, 3, verdict="fail", hour=12))
    )
    beside = page.partition('class="branches"')[2].partition("</ul>")[0]
    assert "release/1.0" in beside
    assert "fails 3 in 3" in beside
    assert 'class="fail"' in beside


def test_headline_verdict_names_its_branch() -> None:
    """The headline shows main even if a release branch failed later. If main never ran, it shows the newest result's branch."""
    both = merge_newest_first(make_branch_results(MAIN, 10, hour=12), make_branch_results(RELEASE, 3, verdict="fail"))
    assert "Latest result, 2026-11-24 18:00 UTC, on main: the run is pass." in render_scenario_text(both)
    assert "release/1.0 fail 2026-11-25 06:00 UTC" in render_scenario_text(both)
    without = merge_newest_first(
        make_branch_results(RELEASE, 3, verdict="fail"),
        make_branch_results({"version": "1.2", "branch": "release/1.2"}, 5, hour=12),
    )
    assert "Latest result, 2026-11-25 06:00 UTC, on release/1.0: the run is fail." in render_scenario_text(without)
    assert "UTC, on main: the run is pass." in render_scenario_text(make_branch_results(MAIN, 10))


def test_results_without_branch_form_their_own_group() -> None:
    """Results without a branch are labelled as such and are not pooled with a named branch."""
    text = render_scenario_text(
        merge_newest_first(make_branch_results(MAIN, 10), make_branch_results({"version": "0.9"}, 4, verdict="fail", hour=12))
    )
    assert re.search(r"no branch .{0,60}fails 4 in 4", text)
    assert "results on main, this scenario fails 0 in 10" in text


def test_branch_with_most_evidence_comes_first() -> None:
    """Only passed and failed runs count as evidence, and a tie goes to the branch with the newest result."""
    unsure = make_branch_results(RELEASE, 20, verdict="inconclusive", hour=12)
    assert [one.words for one in group_by_branch(merge_newest_first(make_branch_results(MAIN, 5), unsure), "unknown")] == [
        "main",
        "release/1.0",
    ]
    assert [
        one.words
        for one in group_by_branch(
            merge_newest_first(make_branch_results(MAIN, 5), make_branch_results(RELEASE, 5, hour=-1)), "unknown"
        )
    ] == [
        "release/1.0",
        "main",
    ]


def test_chart_shows_one_branch_and_table_shows_others() -> None:
    """The chart has no runs of other branches. The table below shows their medians on the same scale."""
    both = merge_newest_first(make_branch_results(MAIN, 10, time=1.0), make_branch_results(RELEASE, 4, hour=12, time=3.0))
    page = render_scenario_html(both)
    drawing = page.partition('aria-label="Recovery times of')[2].partition("</figure>")[0]
    assert "10 runs from" in drawing
    assert "1.0 r00000" not in drawing
    table = re.sub(r"\s+", " ", re.sub(r"<[^>]*>", " ", page.partition('<table class="strips">')[2].partition("</table>")[0]))
    assert re.search(r"1\.1 10 runs.*1–1\.25 s.*fails 0 in 10", table)
    assert re.search(r"release/1\.0 4 runs.*3–3\.25 s.*fails 0 in 4", table)


def test_no_change_statement_counts_one_branch() -> None:
    """The statement that nothing changed counts only the runs of the shown branch."""
    assert "no lasting change in recovery time or failure rate in 30 runs on main" in render_scenario_text(
        merge_newest_first(make_branch_results(MAIN, 30), make_branch_results(RELEASE, 20, hour=12))
    )


def test_repeat_summary_counts_one_branch() -> None:
    """Repeated runs on other branches are not counted."""
    text = render_scenario_text(
        merge_newest_first(make_branch_results(MAIN, 5, runs=2), make_branch_results(RELEASE, 3, runs=3, hour=12))
    )
    assert describe_repeats(make_branch_results(MAIN, 5, runs=2)) in text
    assert "5 results had repeats, 10 runs in total" in text


def test_gate_power_uses_newest_build_of_shown_branch(golden) -> None:
    """The estimate refers to main's newest build, even if a release branch ran later."""
    older = make_branch_results({"version": "1.0", "branch": "main"}, 20, hour=24 * 10)
    own = make_branch_results(MAIN, 3)
    own[0] = make_result(
        "pass", hours=2, invocation="three", subject=own[0].subject, runs=tuple(make_run("pass", n) for n in range(3))
    )
    both = merge_newest_first(own, older, make_branch_results(RELEASE, 2, hour=-1.5))
    (shown, *_) = group_by_branch(both, "unknown")
    rules = make_policy(WITH_REGRESSION)
    found = estimate_gate_power(both, "converge-one-leader", policy=rules, now=NOW, newest=shown.results[0], branch=shown.words)
    assert found.sentence == golden


def test_failure_is_compared_with_last_pass_on_same_branch() -> None:
    """A pass on another branch is not used for comparison, because the difference between branches is not what broke."""
    failed = make_branch_results(MAIN, 1, verdict="fail")
    passed = make_branch_results(MAIN, 2)[1:]
    elsewhere = make_branch_results(RELEASE, 1, hour=3)
    (found,) = build_result_rows(merge_newest_first(failed, passed, elsewhere), page_path="scenario/x.html", branch="main")
    assert found.rows[0].beside.endswith("before=run:m1x0&after=run:m0x0")


def test_results_of_other_branches_are_labelled(golden) -> None:
    """In the result list, rows of another branch name it, and so does a collapsed group that contains some."""
    both = merge_newest_first(make_branch_results(MAIN, 6), make_branch_results(RELEASE, 2, hour=12))
    (found,) = build_result_rows(both, page_path="scenario/x.html", branch="main")
    assert found.folded == golden
    assert {row.branch for row in found.rows} == {"", "release/1.0"}


def test_collapsed_branches_report_their_failures() -> None:
    """If more branches fail than fit, the collapsed summary counts them, and failing branches come first in the table."""
    broken = [make_branch_results({"version": "1", "branch": f"b{n}"}, 2, verdict="fail", hour=30 + n) for n in range(7)]
    page = render_scenario_html(merge_newest_first(make_branch_results(MAIN, 10), make_branch_results(RELEASE, 3), *broken))
    assert "4 more branches; on 3 of them, the newest result is not a pass" in page
    rows = page.partition("Other branches</th>")[2].partition("</table>")[0]
    assert re.findall(r'<th scope="row">(\w+)', rows) == ["b0", "b1", "b2", "b3"]


def test_failing_branches_stay_visible_among_many() -> None:
    """With many branches, only a few are shown, and they include a failing branch however old its result is."""
    several = [make_branch_results({"version": "1", "branch": f"topic-{n:02}"}, 1, hour=n) for n in range(40)]
    broken = make_branch_results({"version": "1", "branch": "broken"}, 1, verdict="fail", hour=99)
    page = render_scenario_html(merge_newest_first(make_branch_results(MAIN, 10), broken, *several))
    shown, _, folded = page.partition('class="branches"')[2].partition("</ul>")
    assert "broken" in shown
    assert "37 more branches, where the newest result is a pass" in folded
    assert len(page.encode()) < 300_000


def test_branches_with_similar_labels_stay_separate() -> None:
    """Names that are equal after truncation, or equal to the label for no branch, get separate labels and numbers."""
    long = "feature/" + "x" * 70
    one, other = ({"version": "1", "branch": f"{long}{end}"} for end in "ab")
    both = merge_newest_first(
        make_branch_results(MAIN, 20),
        make_branch_results(one, 5, hour=1),
        make_branch_results(other, 3, verdict="fail", hour=2),
    )
    words = [held.words for held in group_by_branch(both, "unknown")]
    assert len(set(words)) == 3
    assert max(map(len, words)) < 70
    page = render_scenario_html(both)
    table = re.sub(r"\s+", " ", re.sub(r"<[^>]*>", " ", page.partition('<table class="strips">')[2].partition("</table>")[0]))
    assert "5 runs" in table
    assert "3 runs" in table
    nameless = merge_newest_first(
        make_branch_results({"version": "1", "branch": "no branch"}, 3),
        make_branch_results({"version": "1"}, 2, verdict="fail", hour=1),
    )
    assert len({held.words for held in group_by_branch(nameless, "unknown")}) == 2
    (found,) = build_result_rows(nameless, page_path="scenario/x.html", branch=group_by_branch(nameless, "unknown")[0].words)
    assert [bool(row.branch) for row in found.rows] == [False, True, False, True, False]


def test_invalidated_result_is_not_a_branch_verdict() -> None:
    """Another branch shows its newest valid result. Without one, it stays visible and is labelled as marked invalid."""
    aside = make_result(
        "pass", hours=1, subject=RELEASE, invocation="A", runs=(make_run("pass", prefix="A", invalidated="wrong build"),)
    )
    page = render_scenario_html(
        merge_newest_first([aside], make_branch_results(MAIN, 10), make_branch_results(RELEASE, 2, verdict="fail", hour=3))
    )
    beside = page.partition('class="branches"')[2].partition("</ul>")[0]
    assert 'class="word fail"' in beside
    assert 'class="word pass"' not in beside
    alone = (
        render_scenario_html(merge_newest_first([aside], make_branch_results(MAIN, 10)))
        .partition('class="branches"')[2]
        .partition("</ul>")[0]
    )
    assert 'class="word pass"' not in alone
    assert "marked invalid" in alone
