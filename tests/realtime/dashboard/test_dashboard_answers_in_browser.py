"""Tests in a browser that the pages give one answer, on a first visit and on a reload."""

import re
from contextlib import contextmanager
from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.dashboard.live_sources import LiveSources
from meshkit_chaos.dashboard.server.app import ServerComponents
from meshkit_chaos.dashboard.server.startup import build_server_parts
from meshkit_chaos.history.opening import open_history
from tests.support.dashboard.browser import launch_chromium, open_monitored_page
from tests.support.dashboard.dashboard_server import serve_components
from tests.support.dashboard.page_reading import make_sources
from tests.support.dashboard.readiness_situations import ALL, SITUATIONS, delivery, drifting_nights, night
from tests.support.gate.gate_builders import make_policy
from tests.support.gate.gate_commands import TOO_STRICT, create_override
from tests.support.gate.git_repository import commit_all, init_repository
from tests.support.history.history_builder import add_invocation, evidence_of
from tests.support.run.in_process_cli import command


@pytest.fixture(scope="module")
def browser():
    evidence_of(TOO_STRICT)  # a run needs an event loop, which cannot run beside Playwright's
    with launch_chromium() as launched:
        yield launched


@contextmanager
def visit(browser, components):
    """Yield a function that opens a page and returns its visible text, and the browser's tab."""
    with (
        serve_components(components) as client,
        open_monitored_page(browser, f"http://127.0.0.1:{client.port}") as tab,
    ):
        yield lambda path: " ".join(tab.go(path).locator("main").inner_text().split()), tab.page


@contextmanager
def showing(browser, sources):
    with visit(browser, ServerComponents(sources=LiveSources(lambda: sources, tuple))) as (read, page):
        page.clock.set_fixed_time(sources.clock.wall_ns() / 1e9)
        yield read, page


def test_a_first_visit_shows_a_merged_or_revoked_override(browser, tmp_path, monkeypatch):
    """No decision is logged, and the log does not exist yet. A reload changes nothing."""
    init_repository(tmp_path, monkeypatch)
    with open_history(make=True) as history:
        add_invocation(history, evidence_of(TOO_STRICT), at=SystemClock().wall_ns(), commit="c1", branch="main")
    options = {"policy": Path("chaos-gate.yaml"), "overrides": None, "log": Path("log.jsonl"), "compare": "", "project": "mesh"}
    with (
        open_history() as history,
        visit(browser, build_server_parts(history, host="127.0.0.1", policy_ref="main", overrides_ref="main", **options)) as (
            read,
            _,
        ),
    ):
        assert read("index.html").startswith("Do not release c1")
        create_override("--id", "slow")
        commit_all("accept the failure")
        first = read("index.html")
        assert first.startswith("You can release c1 on main, by override")
        assert read("index.html") == first
        assert ("OPEN" in read("gate.html"), "overridden" in read("grid.html")) == (True, True)
        assert command("gate", "revoke", "slow", "--by", "bo", "--reason", "too slow").code == 0
        commit_all("revoke it")
        assert read("index.html").startswith("Do not release c1")
        assert ("BLOCKED" in read("gate.html"), "overridden" in read("grid.html")) == (True, False)


def test_a_failing_shadow_scenario_does_not_block(browser):
    """The first line is the gate's, and the command can be copied."""
    with showing(browser, SITUATIONS["failing shadow"]()) as (read, page):
        assert read("index.html").startswith("You can release")
        page.get_by_role("button", name="Copy").first.click()
        assert page.evaluate("getSelection().toString()").startswith("meshkit-chaos gate check --subject commit=")
        assert "shadow: does not block" in read("index.html")


def test_a_branch_link_leads_to_that_branch(browser):
    """The status bar and the branch's own section agree."""
    with showing(browser, make_sources(night(0), night(3, branch="release/1"), policy=make_policy(ALL))) as (read, page):
        assert "release/1 blocked" in read("index.html")
        page.get_by_role("link", name="release/1", exact=True).click()
        assert page.locator(":target h2").first.inner_text().strip() == "Do not release 1.3 cd00003 on release/1"


def test_compare_shows_a_higher_failure_rate(browser):
    """A feature branch does not take over the page."""
    old = [night(30 + age, labels={"version": "1.2"}) for age in range(22)]
    new = [night(age, "fail" if 10 < age < 22 else "pass") for age in range(1, 30)]
    with showing(browser, make_sources(night(0, branch="topic"), *new, *old)) as (read, _):
        text = read("compare.html")
        assert "1.2 on main → 1.3 on main" in text
        assert "0 % → 38 % failed" in text
        assert "topic" not in text


def test_coverage_shows_the_worst_scenario_of_the_default_branch(browser):
    """Neither another scenario's pass nor a pass on a release branch turns the cell green."""
    with showing(browser, make_sources(night(1, "fail"), night(0, scenario="other"), night(0, branch="release/1"))) as (
        read,
        page,
    ):
        assert "on main" in read("coverage.html")
        assert "fail" in page.locator("td[data-kind=kill]").get_attribute("class").split()


def test_deliveries_reports_a_failure_that_was_never_notified(browser):
    """Every message that exists was delivered."""
    with showing(browser, make_sources(night(0, "fail"), deliveries=[delivery("recovered", hours=50)])) as (read, _):
        assert read("deliveries.html").startswith("Deliveries nobody was notified of 1 failure")


def test_three_pages_name_the_same_first_bad_commit(browser):
    """The cause is a drift."""
    with showing(browser, make_sources(*drifting_nights(), policy=make_policy(ALL))) as (read, _):
        pages = [read(path) for path in ("index.html", "scenario/leader-killed.html", "gate.html")]
        assert [re.search(r"(?:First bad commit|since:.*?commit) (\w{7})", text)[1] for text in pages] == ["ab00003"] * 3


def test_a_scenario_page_counts_one_branch(browser):
    """A busy feature branch pushes no result of main out of the figures."""
    results = [*(night(age, "fail") for age in range(100, 105)), *(night(age, branch="topic") for age in range(100))]
    with showing(browser, make_sources(*results, deliveries=[delivery(branch="release/1")])) as (read, _):
        text = read("scenario/leader-killed.html")
        assert "In the latest 5 results on main, this scenario fails 5 in 5 runs" in text
        assert "It fails" not in text


def test_filters_and_search_find_what_the_pages_show(browser):
    """The key `s` focuses the search field, and a second query does not filter the first one's results."""
    with showing(browser, SITUATIONS["overridden"]()) as (read, page):
        for path, word in (("grid.html", "overridden"), ("deliveries.html", "#41")):
            read(path)
            page.locator("[data-filter]").fill(word)
            assert page.locator("tr[data-search]:visible").count() == 1
        read("gate.html")
        page.keyboard.press("s")
        page.locator("#q:focus").wait_for()
        read("search.html?q=T-1")
        page.locator("#q").fill("core")
        assert page.locator("[data-count]").inner_text() == "Press Enter to search"


def test_a_page_says_when_its_answer_has_expired(browser):
    """An export or an open tab can be read after the override has expired."""
    with showing(browser, SITUATIONS["overridden"]()) as (read, page):
        page.clock.set_fixed_time("2026-11-29T00:00:00Z")
        assert read("index.html").startswith("You can release")
        page.clock.set_fixed_time("2026-12-02T00:00:00Z")
        assert read("index.html").startswith("This answer is out of date")
