"""Tests that many nightly runs and scenarios are split into small pages without loss, both served and exported."""

import re

import pytest

from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.cache import CachedReader
from meshkit_chaos.dashboard.router import PAGES, Site
from meshkit_chaos.dashboard.sources import GRID_COLUMNS
from meshkit_chaos.history.in_memory import MemoryHistory
from tests.support.dashboard.large_histories import MAX_PAGE_BYTES, make_nightly_result, make_site, make_sources
from tests.support.gate.gate_builders import make_invocation, make_policy, make_result, make_run

SCENARIO_COUNT = 2000
FAILING_SCENARIO = "module-7-holds-through-a-fault-0007"
POLICY = b'version: 1\nmatch: commit\nrequirements: [{id: all, scenarios: ["*"]}]\n'


@pytest.fixture(scope="module")
def large() -> CachedReader:
    """A cached history of thirty nightly runs with two thousand scenarios."""
    return CachedReader(make_large_history(GRID_COLUMNS))


def make_large_history(count: int) -> MemoryHistory:
    """Return ``count`` nightly runs of two thousand scenarios in 40 modules. 3 % of them fail in the newest three."""
    held = MemoryHistory()
    for night in range(count):
        several = []
        for number in range(SCENARIO_COUNT):
            failed = number % 33 == 7 and night < 3
            runs = (make_run("fail" if failed else "pass", prefix=f"R{night}-{number}-"),)
            one = make_nightly_result(
                f"module-{number % 40}-holds-through-a-fault-{number:04d}", night, modules=(f"module-{number % 40}",)
            )
            several.append(make_result("fail", runs=runs, scenario=one.scenario, invocation=one.invocation,
                                       hours=2 + 24 * night,
                subject=one.subject, modules=one.modules) if failed else one)  # fmt: skip
        held.add(make_invocation(several), several)
    return held


@pytest.mark.parametrize("served", [True, False])
def test_no_page_is_large_with_two_thousand_scenarios(large: CachedReader, served: bool) -> None:
    """Each kind of page stays under 300 kB."""
    made = make_site(large, served=served)
    pages = [
        *PAGES,
        urls.grid_page(None, 40),
        urls.invocation_page("I0000"),
        urls.scenario_page(FAILING_SCENARIO),
        urls.run_page("R0-7-1"),
    ]
    texts = {path: made.page(path) for path in pages}
    # The default page is already by version.
    assert {path for path, text in texts.items() if text is None} <= {"by-version.html"}
    assert {path: len(text.encode()) for path, text in texts.items() if text and len(text.encode()) >= MAX_PAGE_BYTES} == {}


def test_gate_page_stays_small_with_many_scenarios() -> None:
    """The gate page shows the first items and reports how many it omits."""
    page = Site(make_sources(make_large_history(1), rules=make_policy(POLICY))).page(urls.GATE) or ""
    assert len(page.encode()) < MAX_PAGE_BYTES
    assert "more are not shown" in page


def test_large_grid_lists_failures_first(large: CachedReader) -> None:
    """The first page of a grid with two thousand scenarios shows the failures without a filter."""
    rows = re.findall(r'<tr data-search="([^"]*)', make_site(large).page(urls.GRID) or "")
    assert len(rows) >= 20
    assert all(" fail" in row for row in rows)
