"""Tests that no page, badge or table looks good when the evidence is missing or incomplete."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Callable

import pytest
from gate_builders import HOUR, NOW, make_history, make_policy, make_result, make_run
from msgspec import structs

from meshkit_chaos.clock import ManualClock
from meshkit_chaos.dashboard.cache.background_gate_evaluation import DecisionSnapshot, GateDecider
from meshkit_chaos.dashboard.data_sources import DashboardSettings, DataSources
from meshkit_chaos.dashboard.monitoring.metrics_and_badge_provider import StatusFeeds
from meshkit_chaos.dashboard.page_router import Site
from meshkit_chaos.dashboard.release_readiness.branch_flakiness import summarize_recent_nights
from meshkit_chaos.dashboard.release_readiness.overridden_failures import Waivers
from meshkit_chaos.dashboard.shared import page_url_paths
from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.gate.decision_data_model import Decision
from meshkit_chaos.gate.policy_data_model import Policy
from meshkit_chaos.history.data_model import PastScenario
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.judge.verdict_and_finding_types import EnvironmentName, VerdictName


def make_sources(*results: PastScenario, rules: Policy | None = None, now: int = NOW) -> DataSources:
    held = make_history(*results) if results else MemoryHistory([], [])
    return DataSources(reader=held, settings=DashboardSettings(project="mesh", policy=rules), clock=ManualClock(wall_ns=now))


def render_page_text(made: DataSources, path: str) -> str:
    """Render a page and return its main text without markup."""
    page = Site(made).page(path)
    assert page is not None
    return re.sub(r"\s+", " ", re.sub(r"<[^>]*>", " ", page.partition("<main")[2].partition("<footer")[0]))


def render_badge_label(made: DataSources, path: str) -> str:
    text = StatusFeeds(made).render_badge_at(path)
    assert text is not None
    return text.partition('aria-label="')[2].partition('"')[0]


def make_nightly_results(*verdicts: VerdictName, scenario: str = "leader-killed") -> list[PastScenario]:
    """Return one result per night, newest first, each of a different build."""
    return [
        make_result(one, hours=2 + 24 * number, commit=f"c{number}", scenario=scenario, modules=("m",))
        for number, one in enumerate(verdicts)
    ]


def test_pass_from_the_future_is_stale() -> None:
    """A runner whose clock is ahead leaves a pass that never ages. Pages and badges treat it as stale, as the gate does."""
    made = make_sources(make_result("pass", hours=-48, modules=("m",)))
    assert "is in the future; check the clocks" in render_page_text(made, page_url_paths.READINESS)
    assert render_badge_label(made, "module/m.svg") == "m: ? stale"
    assert "stale" in render_badge_label(made, "scenario/leader-killed.svg")
    assert "not passing" in render_badge_label(made, "release.svg")


def test_small_clock_skew_is_tolerated() -> None:
    """A pass that is a minute in the future still counts, because the gate allows a few minutes of clock skew."""
    made = make_sources(make_result("pass", hours=-1 / 60, modules=("m",)))
    assert render_badge_label(made, "module/m.svg") == "m: ✓ passes"
    assert "pass" in render_badge_label(made, "scenario/leader-killed.svg")


def test_run_from_the_future_gives_no_coverage() -> None:
    """The coverage page ignores a run with a timestamp in the future."""
    ahead = make_result("pass", hours=-48, runs=(make_run("pass", faults=("kill",)),), modules=("m",))
    assert f"0 of {len(CATALOGUE)} combinations tested so far" in render_page_text(make_sources(ahead), page_url_paths.COVERAGE)


def test_pass_after_alternating_failures_is_flaky() -> None:
    """The first page shows the pass together with the number of recent failures."""
    page = render_page_text(
        make_sources(*make_nightly_results("pass", "fail", "pass", "fail", "pass")), page_url_paths.READINESS
    )
    assert "flaky: 2 of its last 5 results failed" in page
    assert "1.4.2 is flaky: it passed its last nightly run, but 2 of its last 5 nightly runs failed." in page


def test_a_waived_night_is_not_counted_as_passed() -> None:
    """The override accepts the last night's failure, but that night did not pass."""
    results = make_nightly_results("fail", "pass", "fail", "fail")
    reader = make_history(*results)
    cells = {one.invocation: reader.cells([one.invocation]) for one in results}
    waivers = Waivers(in_force={("c0", "leader-killed"): None}, ended={})
    nights = summarize_recent_nights(reader.invocations(), cells, waivers)
    assert (nights.row, nights.failed) == (0, 2)


def test_single_failure_is_not_called_flaky() -> None:
    """One failure is not called flaky, because a warning that appears on most pages gets ignored."""
    assert "flaky:" not in render_page_text(
        make_sources(*make_nightly_results("pass", "fail", "pass", "pass")), page_url_paths.READINESS
    )


def test_failure_with_injection_window_needs_many_passes() -> None:
    """With an injection window, one failure marks the scenario as flaky until enough injections have passed, as in the gate."""

    def spread(strikes: int) -> DataSources:
        held = make_nightly_results("pass", "fail", "pass", "pass")
        runs = [tuple(structs.replace(run, moment=1, spread=10**10) for run in one.runs * strikes) for one in held]
        return make_sources(*(structs.replace(one, runs=some) for one, some in zip(held, runs, strict=True)))

    page = render_page_text(spread(5), page_url_paths.READINESS)
    assert "flaky: 1 of its last 4 results failed" in page
    assert "1.4.2 is flaky: it passed its last nightly run, but 1 of its last 4 nightly runs failed." in page
    assert "flaky:" not in render_page_text(spread(11), page_url_paths.READINESS)


def test_flaky_scenarios_of_a_module_are_counted() -> None:
    """A module's cell counts its flaky scenarios, and the list below shows how often each failed."""
    made = make_sources(
        *make_nightly_results("pass", "fail", "fail"), *make_nightly_results("pass", "pass", "pass", scenario="steady")
    )
    assert "1 flaky" in render_page_text(made, page_url_paths.READINESS)
    assert "2 of its last 3 results failed" in render_page_text(made, page_url_paths.READINESS)


def test_newer_release_does_not_make_old_one_flaky() -> None:
    """Results of a newer release do not count among the recent results of an old one."""
    old = [make_result("pass", hours=200, subject={"version": "1.0", "branch": "main"}, modules=("m",))]
    new = [make_result("fail", hours=2 + n, subject={"version": "1.1", "branch": "main"}, modules=("m",)) for n in range(5)]
    assert "flaky:" not in render_page_text(make_sources(*new, *old), page_url_paths.READINESS)


@pytest.mark.parametrize(("state", "said"), [("dirty", "lab-1 was left dirty"), ("unknown", "in an unknown state")])
@pytest.mark.parametrize("path", [page_url_paths.READINESS, page_url_paths.GRID])
def test_unclean_environment_is_reported_first(state: EnvironmentName, said: str, path: str) -> None:
    """The warning is at the top of the page, with a link to the invocation and the command that fixes it."""
    left = make_run("inconclusive", environment=state)
    made = make_sources(make_result("inconclusive", runs=(left,), environment=state, invocation="I9", modules=("m",)))
    assert said in render_page_text(made, path)[:200]
    assert "meshkit-chaos recover" in render_page_text(made, path)
    assert page_url_paths.relative(page_url_paths.invocation_page("I9"), page_path=path) in (Site(made).page(path) or "")


def test_restored_environment_is_not_reported() -> None:
    """A newer run that left the environment clean removes the warning, but a rejected run that touched nothing does not."""
    dirty = make_result("inconclusive", hours=30, environment="dirty", invocation="I1")
    assert "left dirty" not in render_page_text(
        make_sources(make_result("pass", hours=2, invocation="I2"), dirty), page_url_paths.READINESS
    )
    refused = make_result("not-run", hours=2, environment="untouched", invocation="I2")
    assert "left dirty" in render_page_text(make_sources(refused, dirty), page_url_paths.READINESS)


def test_yesterday_is_not_called_today() -> None:
    """A run from the previous evening is one day old after midnight UTC, however few hours have passed."""
    proof = make_result("pass", hours=9, runs=(make_run("pass", faults=("kill",)),), modules=("m",))
    assert "today" not in render_page_text(make_sources(proof), page_url_paths.COVERAGE)
    assert "1 d ago" in render_page_text(make_sources(proof), page_url_paths.COVERAGE)
    assert "today" in render_page_text(make_sources(proof, now=NOW - 8 * HOUR - 1), page_url_paths.COVERAGE)


def test_comparison_marks_time_of_failed_run() -> None:
    """For a flaky pass, the time shown is that of the slowest run, with a note that this run did not pass."""
    runs = (make_run("fail", 1), make_run("pass", 2), make_run("pass", 3))
    flaky = make_result("pass", hours=26, runs=runs, flaky=True, commit="c1", invocation="I1")
    page = render_page_text(
        make_sources(make_result("pass", hours=2, commit="c2", invocation="I2"), flaky), page_url_paths.COMPARE
    )
    assert "Pass 7.8–8 s flaky: this run did not pass (fail)" in page
    assert page.count("did not pass") == 1


def test_invalidated_result_is_not_compared() -> None:
    """The time of an invalidated result is hidden, and its verdict is labelled as ignored."""
    aside = make_result("pass", hours=26, runs=(make_run("pass", invalidated="wrong build"),), commit="c1", invocation="I1")
    page = render_page_text(
        make_sources(make_result("fail", hours=2, commit="c2", invocation="I2"), aside), page_url_paths.COMPARE
    )
    first = page.partition("The newest build and the previous build")[2].partition("The newest")[0]
    assert "1–1.2 s" not in first
    assert first.count("ignored: a run was marked invalid") == 2
    assert "slower" not in first


@pytest.mark.parametrize(
    ("results", "rules", "said"),
    [
        ([], True, "no decision: there is no result yet No results yet"),
        ([], False, "no decision: no policy was given No results yet"),
        ([make_result("pass", subject={})], True, "no decision: the newest result does not identify its commit"),
        ([make_result("pass", subject={})], True, "No result is labelled with a version"),
    ],
)
def test_missing_decision_has_one_accurate_reason(results: list[PastScenario], rules: bool, said: str) -> None:
    """The page gives the actual reason for having no decision, and does not request something that was already provided."""
    assert said in render_page_text(make_sources(*results, rules=make_policy() if rules else None), page_url_paths.READINESS)


def test_median_is_labelled_as_median() -> None:
    """If most results failed, their median is labelled as such, so that the pass does not seem to exceed its limit."""
    page = render_page_text(make_sources(*make_nightly_results("pass", "fail", "fail")), page_url_paths.READINESS)
    assert "1 scenario passed; median 7.8–8 s" in page


def test_invalidated_cell_has_a_text_label() -> None:
    """An invalidated pass is labelled in words, because colour alone must not convey anything."""
    aside = make_result("pass", runs=(make_run("pass", invalidated="wrong build"),), invocation="I2")
    page = render_page_text(make_sources(aside, make_result("pass", hours=26, invocation="I1")), page_url_paths.GRID)
    assert page.count(" marked invalid") == 2  # its cell, and the legend


def test_an_invocation_leads_to_each_of_its_runs() -> None:
    """The invocation page, which a grid cell opens, links to the page of each run."""
    runs = tuple(make_run("fail", number) for number in (1, 2, 3))
    made = make_sources(make_result("fail", runs=runs, invocation="I2"), make_result("pass", scenario="other", invocation="I2"))
    page = Site(made).page(page_url_paths.invocation_page("I2")) or ""
    for run in ("R1", "R2", "R3"):
        assert f'href="../{page_url_paths.run_page(run)}"' in page
    assert "run details" in render_page_text(made, page_url_paths.invocation_page("I2"))


def test_invocation_page_shows_invalidated_results(golden) -> None:
    """The invalidation is shown next to the scenario's verdict, not only in the run's details."""
    made = make_sources(make_result("pass", runs=(make_run("pass", invalidated="wrong build"),), invocation="I2"))
    assert render_page_text(made, page_url_paths.invocation_page("I2")) == golden


def test_old_passing_night_is_shown_with_its_date() -> None:
    """The date is shown, because "the newest nightly run" suggests last night but may be months old."""
    page = render_page_text(
        make_sources(make_result("pass", hours=24 * 60), make_result("pass", hours=24 * 61)), page_url_paths.COMPARE
    )
    assert "the newest nightly run, 2026-09-26 08:00 UTC, passed" in page


NIGHTLY_POLICY = b"""version: 1
match: commit
requirements: [{id: all, scenarios: ["*"]}]
nightly: {cron: "0 2 * * *", grace: 1h}
"""


def test_long_gap_collapses_into_one_column() -> None:
    """A long gap is one column with a count, so that results stay in view. A gap of three nights keeps its columns."""
    rules = make_policy(NIGHTLY_POLICY)
    old = [make_result("pass", hours=6 + 24 * night, invocation=f"I{night}") for night in (40, 44)]
    page = render_page_text(make_sources(*old, rules=rules), page_url_paths.GRID)
    assert "40 nightly runs missed" in page
    assert page.count("did not run") == 3  # the days of the short gap
    assert "meshkit_chaos_nights_missed 43" in StatusFeeds(make_sources(*old, rules=rules)).metrics()


def make_branch_result(branch: str, verdict: VerdictName, hours: float) -> PastScenario:
    """Return a result of version 1.4 on a branch, with its own build."""
    subject = {"version": "1.4", "branch": branch, "commit": f"{branch}{hours}"}
    return make_result(verdict, hours=hours, subject=subject, modules=("m",), invocation=f"I{branch}{hours}")


@pytest.mark.parametrize(("verdict", "said"), [("fail", "failed on 2026-11-25"), ("inconclusive", "is inconclusive")])
def test_pass_on_one_branch_does_not_hide_another(verdict: VerdictName, said: str) -> None:
    """A later pass on a release branch does not hide main's result for the same version."""
    made = make_sources(make_branch_result("release/1.4", "pass", 1), make_branch_result("main", verdict, 6))
    page = render_page_text(made, page_url_paths.READINESS)
    assert "1.4 is not ready" in page
    assert f"{said}" in page
    assert ", on main" in page
    assert "not passing" in render_badge_label(made, "release.svg")


def test_abandoned_branch_does_not_block_release() -> None:
    """A failure on a branch that has been inactive for days no longer blocks the release."""
    assert "1.4 is ready" in render_page_text(
        make_sources(make_branch_result("main", "pass", 6), make_branch_result("topic", "fail", 60)), page_url_paths.READINESS
    )


def test_partial_run_on_a_branch_does_not_block_release() -> None:
    """A scenario that a branch did not announce is not counted as missing."""
    part = make_result("pass", hours=1, scenario="other", invocation="It", subject={"version": "1.4", "branch": "topic"})
    assert "1.4 is ready" in render_page_text(
        make_sources(make_branch_result("main", "pass", 6), part), page_url_paths.READINESS
    )


def test_dirty_environment_is_reported_despite_other_runs() -> None:
    """The page and the metrics still report a dirty environment after fifty invocations in another one."""
    dirty = make_result(
        "inconclusive", hours=90, environment="dirty", scenario="once", invocation="I0", environment_class="lab-2"
    )
    busy = [make_result("pass", hours=2 + number, invocation=f"B{number}") for number in range(50)]
    made = make_sources(*busy, dirty)
    assert "The environment lab-2 was left dirty" in render_page_text(made, page_url_paths.READINESS)
    assert 'environment_state{environment_class="lab-2",state="dirty"} 1' in StatusFeeds(made).metrics()


class PendingGate(GateDecider):
    """A gate that has not made a decision yet."""

    def answer(self, inputs: object, compute: object) -> DecisionSnapshot:
        del inputs, compute
        return DecisionSnapshot(current=False)


def test_a_gate_that_has_not_decided_is_not_open() -> None:
    """With a policy, neither the first page nor the badge is green until the gate has decided that it is open."""
    fine = make_result("pass", modules=("m",))
    made = dataclasses.replace(make_sources(fine, rules=make_policy()), gate=PendingGate())
    assert "not ready: the gate is still being evaluated" in render_page_text(made, page_url_paths.READINESS)
    assert render_badge_label(made, "release.svg") == "1.4.2: ? the gate is not open"
    unnamed = make_sources(make_result("pass", subject={"version": "1.4.2"}, modules=("m",)), rules=make_policy())
    assert "not ready: the gate has made no decision" in render_page_text(unnamed, page_url_paths.READINESS)
    assert render_badge_label(unnamed, "release.svg") == "1.4.2: ? the gate is not open"
    for one in (made, unnamed):
        assert "#sign-pass" not in (Site(one).page(page_url_paths.READINESS) or "").partition("<h1>")[2].partition("</h1>")[0]
    assert "is ready" in render_page_text(make_sources(fine, rules=make_policy()), page_url_paths.READINESS)


class OutdatedGate(GateDecider):
    """A gate that returns its previous decision while it computes a new one."""

    def answer(self, inputs: object, compute: Callable[[], Decision | None]) -> DecisionSnapshot:
        del inputs
        return DecisionSnapshot(decision=compute(), current=False)


def test_outdated_decision_is_not_green() -> None:
    """An outdated open decision is not green, because it does not cover the newest results."""
    made = dataclasses.replace(make_sources(make_result("pass", modules=("m",)), rules=make_policy()), gate=OutdatedGate())
    top = (Site(made).page(page_url_paths.GATE) or "").partition("<h1>")[2].partition("</h1>")[0]
    assert "#sign-inconclusive" in top
    assert "#sign-pass" not in top
    assert "The previous decision is shown below" in render_page_text(made, page_url_paths.GATE)


def render_scenario_heading(made: DataSources, name: str) -> str:
    """Return the heading and the opening text of a scenario's page."""
    return render_page_text(made, page_url_paths.scenario_page(name)).partition(" converge-one-leader")[0]


def test_scenario_heading_ignores_invalidated_results(golden) -> None:
    """The heading shows the newest valid result, and shows no pass if all results are invalidated."""
    aside = make_result("pass", runs=(make_run("pass", invalidated="wrong build"),), hours=2, invocation="I2")
    made = make_sources(aside, make_result("fail", hours=26, invocation="I1"))
    assert "Fail About leader-killed" in render_scenario_heading(made, "leader-killed")
    assert render_scenario_heading(made, "leader-killed") == golden
    alone = render_scenario_heading(make_sources(aside), "leader-killed")
    assert alone == golden


@pytest.mark.parametrize(("hours", "heading"), [(2, "Pass"), (100, "Stale"), (-48, "Stale")])
def test_scenario_page_marks_old_pass_as_stale(hours: int, heading: str) -> None:
    """The heading agrees with the badge about a stale pass, and shows the date of the newest result."""
    made = make_sources(make_result("pass", hours=hours))
    assert f" {heading} About leader-killed" in render_scenario_heading(made, "leader-killed")
    assert ("stale" in render_badge_label(made, "scenario/leader-killed.svg")) == (heading == "Stale")
    assert re.search(r"Latest result, 2026-11-\d\d \d\d:\d\d UTC", render_scenario_heading(made, "leader-killed"))


def test_dirty_environment_outlasts_many_newer_runs() -> None:
    """Many runs in other environments clear neither the warning nor the metric that alerts use."""
    dirty = make_result(
        "inconclusive", hours=200, environment="dirty", environment_class="staging", invocation="I0", scenario="cut"
    )
    often = [make_result("pass", hours=2 + n, invocation=f"I9{n}") for n in range(70)]
    made = make_sources(dirty, *often)
    assert "staging was left dirty" in render_page_text(made, page_url_paths.READINESS)
    assert 'environment_state{environment_class="staging",state="dirty"} 1' in StatusFeeds(made).metrics()


@pytest.mark.parametrize("last", ["eu", "us"])
def test_only_its_own_clean_run_clears_a_dirty_cluster(last: str) -> None:
    """Clean runs in a hundred other clusters of the same class do not clear a dirty cluster."""
    dirty = make_result("inconclusive", hours=9, environment="dirty", subject={"cluster": "eu"})
    names = (last, *(f"ap-{number}" for number in range(100)))
    held = make_history(*(make_result("pass", invocation=name, subject={"cluster": name}) for name in names))
    held.add(structs.replace(make_history(dirty).invocations()[0], environment="dirty"), [dirty])
    made = dataclasses.replace(make_sources(), reader=held)
    assert ("The environment lab-1 in eu was left dirty" in render_page_text(made, page_url_paths.READINESS)) == (last == "us")
    assert f'environment_state{{environment_class="lab-1",state="dirty"}} {int(last == "us")}' in StatusFeeds(made).metrics()


@pytest.mark.parametrize("module", ["Согласование журнала и восстановление состояния", "日本語" * 20, "a b" * 60])
def test_a_long_module_name_has_a_badge_of_its_own(module: str) -> None:
    """The badge's file name fits the file system's limit, and the server returns the same badge at that path."""
    made = make_sources(
        make_result("fail", modules=(module + "1",)), make_result("pass", scenario="other", modules=(module + "2",))
    )
    badges = {path: text for path, text in StatusFeeds(made).render_all_badges() if path.startswith("badge/module/")}
    assert len(set(badges.values())) == 2
    for path, text in badges.items():
        assert len(path.rpartition("/")[2].encode()) <= 255
        assert StatusFeeds(made).render_badge_at(path.removeprefix("badge/")) == text
