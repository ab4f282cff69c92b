"""Tests that no page, badge or table looks good when the evidence is missing or incomplete."""

import dataclasses
import re

import pytest
from msgspec import structs

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.monitoring.feeds import StatusFeeds
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources
from meshkit_chaos.faults import CATALOGUE
from meshkit_chaos.gate.policy.model import Policy
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.history.model import PastScenario
from meshkit_chaos.verdict.model import EnvironmentName
from tests.support.gate.gate_builders import HOUR, NOW, make_history, make_policy, make_result, make_run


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


def test_pass_from_the_future_is_stale() -> None:
    """A runner whose clock is ahead leaves a pass that never ages. Pages and badges treat it as stale, as the gate does."""
    made = make_sources(make_result("pass", hours=-48, modules=("m",)))
    assert "Stale" in render_page_text(made, urls.READINESS)
    assert render_badge_label(made, "module/m.svg") == "m: ? stale"
    assert "stale" in render_badge_label(made, "scenario/leader-killed.svg")
    assert "0 of 1 scenario passed" in render_badge_label(made, "release.svg")


def test_small_clock_skew_is_tolerated() -> None:
    """A pass that is a minute in the future still counts, because the gate allows a few minutes of clock skew."""
    made = make_sources(make_result("pass", hours=-1 / 60, modules=("m",)))
    assert render_badge_label(made, "module/m.svg") == "m: ✓ passed"
    assert "pass" in render_badge_label(made, "scenario/leader-killed.svg")


def test_run_from_the_future_gives_no_coverage() -> None:
    """The coverage page ignores a run with a timestamp in the future."""
    ahead = make_result("pass", hours=-48, runs=(make_run("pass", faults=("kill",)),), modules=("m",))
    assert f"0 of {len(CATALOGUE)} combinations tested so far" in render_page_text(make_sources(ahead), urls.COVERAGE)


@pytest.mark.parametrize(("state", "said"), [("dirty", "lab-1 was left dirty"), ("unknown", "in an unknown state")])
@pytest.mark.parametrize("path", [urls.READINESS, urls.GRID])
def test_unclean_environment_is_reported_first(state: EnvironmentName, said: str, path: str) -> None:
    """The warning is at the top of the page, with a link to the invocation and the command that fixes it."""
    left = make_run("inconclusive", environment=state)
    made = make_sources(make_result("inconclusive", runs=(left,), environment=state, invocation="I9", modules=("m",)))
    assert said in render_page_text(made, path)[:200]
    assert "meshkit-chaos recover" in render_page_text(made, path)
    assert urls.relative(urls.invocation_page("I9"), page_path=path) in (Site(made).page(path) or "")


def test_restored_environment_is_not_reported() -> None:
    """A newer run that left the environment clean removes the warning, but a rejected run that touched nothing does not."""
    dirty = make_result("inconclusive", hours=30, environment="dirty", invocation="I1")
    assert "left dirty" not in render_page_text(
        make_sources(make_result("pass", hours=2, invocation="I2"), dirty), urls.READINESS
    )
    refused = make_result("not-run", hours=2, environment="untouched", invocation="I2")
    assert "left dirty" in render_page_text(make_sources(refused, dirty), urls.READINESS)


def test_yesterday_is_not_called_today() -> None:
    """A run from the previous evening is one day old after midnight UTC, however few hours have passed."""
    proof = make_result("pass", hours=9, runs=(make_run("pass", faults=("kill",)),), modules=("m",))
    assert "today" not in render_page_text(make_sources(proof), urls.COVERAGE)
    assert "1 d ago" in render_page_text(make_sources(proof), urls.COVERAGE)
    assert "today" in render_page_text(make_sources(proof, now=NOW - 8 * HOUR - 1), urls.COVERAGE)


def test_invalidated_cell_has_a_text_label() -> None:
    """An invalidated pass is labelled in words, because colour alone must not convey anything."""
    aside = make_result("pass", runs=(make_run("pass", invalidated="wrong build"),), invocation="I2")
    page = render_page_text(make_sources(aside, make_result("pass", hours=26, invocation="I1")), urls.GRID)
    assert page.count(" marked invalid") == 2  # its cell, and the legend


def test_an_invocation_leads_to_each_of_its_runs() -> None:
    """The invocation page, which a grid cell opens, links to the page of each run."""
    runs = tuple(make_run("fail", number) for number in (1, 2, 3))
    made = make_sources(make_result("fail", runs=runs, invocation="I2"), make_result("pass", scenario="other", invocation="I2"))
    page = Site(made).page(urls.invocation_page("I2")) or ""
    for run in ("R1", "R2", "R3"):
        assert f'href="../{urls.run_page(run)}"' in page
    assert "run details" in render_page_text(made, urls.invocation_page("I2"))


def test_invocation_page_shows_invalidated_results(golden) -> None:
    """The invalidation is shown next to the scenario's verdict, not only in the run's details."""
    made = make_sources(make_result("pass", runs=(make_run("pass", invalidated="wrong build"),), invocation="I2"))
    assert render_page_text(made, urls.invocation_page("I2")) == golden


NIGHTLY_POLICY = b"""version: 1
match: commit
requirements: [{id: all, scenarios: ["*"]}]
nightly: {cron: "0 2 * * *", grace: 1h}
"""


def test_long_gap_collapses_into_one_column() -> None:
    """A long gap is one column with a count, so that results stay in view. A gap of three nights keeps its columns."""
    rules = make_policy(NIGHTLY_POLICY)
    old = [make_result("pass", hours=6 + 24 * night, invocation=f"I{night}") for night in (40, 44)]
    page = render_page_text(make_sources(*old, rules=rules), urls.GRID)
    assert "40 nightly runs missed" in page
    assert page.count("did not run") == 3  # the days of the short gap
    assert "meshkit_chaos_nights_missed 43" in StatusFeeds(make_sources(*old, rules=rules)).metrics()


def test_dirty_environment_is_reported_despite_other_runs() -> None:
    """The page and the metrics still report a dirty environment after fifty invocations in another one."""
    dirty = make_result(
        "inconclusive", hours=90, environment="dirty", scenario="once", invocation="I0", environment_class="lab-2"
    )
    busy = [make_result("pass", hours=2 + number, invocation=f"B{number}") for number in range(50)]
    made = make_sources(*busy, dirty)
    assert "The environment lab-2 was left dirty" in render_page_text(made, urls.READINESS)
    assert 'environment_state{environment_class="lab-2",state="dirty"} 1' in StatusFeeds(made).metrics()


def render_scenario_heading(made: DataSources, name: str) -> str:
    """Return the heading and the opening text of a scenario's page."""
    return render_page_text(made, urls.scenario_page(name)).partition(" converge-one-leader")[0]


def test_scenario_heading_ignores_invalidated_results(golden) -> None:
    """The heading shows the newest valid result, and shows no pass if all results are invalidated."""
    aside = make_result("pass", runs=(make_run("pass", invalidated="wrong build"),), hours=2, invocation="I2")
    made = make_sources(aside, make_result("fail", hours=26, invocation="I1"))
    assert "Failed About leader-killed" in render_scenario_heading(made, "leader-killed")
    assert render_scenario_heading(made, "leader-killed") == golden
    alone = render_scenario_heading(make_sources(aside), "leader-killed")
    assert alone == golden


@pytest.mark.parametrize(("hours", "heading"), [(2, "Passed"), (100, "Stale"), (-48, "Stale")])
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
    assert "staging was left dirty" in render_page_text(made, urls.READINESS)
    assert 'environment_state{environment_class="staging",state="dirty"} 1' in StatusFeeds(made).metrics()


@pytest.mark.parametrize("last", ["eu", "us"])
def test_only_its_own_clean_run_clears_a_dirty_cluster(last: str) -> None:
    """Clean runs in a hundred other clusters of the same class do not clear a dirty cluster."""
    dirty = make_result("inconclusive", hours=9, environment="dirty", subject={"cluster": "eu"})
    names = (last, *(f"ap-{number}" for number in range(100)))
    held = make_history(*(make_result("pass", invocation=name, subject={"cluster": name}) for name in names))
    held.add(structs.replace(make_history(dirty).invocations()[0], environment="dirty"), [dirty])
    made = dataclasses.replace(make_sources(), reader=held)
    assert ("The environment lab-1 in eu was left dirty" in render_page_text(made, urls.READINESS)) == (last == "us")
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
