"""Tests that many nightly runs and scenarios are split into small pages without loss, both served and exported."""

from __future__ import annotations

import re
from pathlib import Path
from urllib.parse import urljoin

import pytest
from gate_worlds import HOUR, NOW, invocation, one_run, policy, result
from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.clock import ManualClock
from meshkit_chaos.dashboard.cache.query_cache import CachedReader
from meshkit_chaos.dashboard.change_detection.suspect_builds import SCENARIO_RESULTS
from meshkit_chaos.dashboard.data_sources import GRID_COLUMNS, DashboardSettings, DataSources
from meshkit_chaos.dashboard.gate.page import MAX_ITEMS
from meshkit_chaos.dashboard.grid.page import render_all_grid_subpages
from meshkit_chaos.dashboard.page_router import PAGES, Site
from meshkit_chaos.dashboard.scenario.page import render_all_older_results_pages
from meshkit_chaos.dashboard.shared import paths
from meshkit_chaos.dashboard.shared.pagination import find_page_span, find_page_starts, paginate_rows
from meshkit_chaos.dashboard.static_export import export_site
from meshkit_chaos.gate.policy import Policy
from meshkit_chaos.history.data_model import OverviewReader, PastScenario
from meshkit_chaos.history.in_memory import MemoryHistory

MANY = 2000
FAILING = "module-7-holds-through-a-fault-0007"
LARGEST = 300_000
POLICY = b'version: 1\nmatch: commit\nrequirements: [{id: all, scenarios: ["*"]}]\n'


def sources(held: OverviewReader, *, served: bool = False, rules: Policy | None = None) -> DataSources:
    return DataSources(
        reader=held, settings=DashboardSettings(project="mesh", served=served, policy=rules), clock=ManualClock(wall_ns=NOW)
    )


def site(held: OverviewReader, *, served: bool = False) -> Site:
    return Site(sources(held, served=served))


def nights(count: int, names: tuple[str, ...] = ("leader-killed",)) -> MemoryHistory:
    """Return a history of ``count`` nightly runs, one day apart."""
    held = MemoryHistory()
    for night in range(count):
        several = [one_of(name, night) for name in names]
        held.add(invocation(several), several)
    return held


def subject_of(night: int) -> dict[str, str]:
    return {"version": f"1.{9 - night // 10}", "commit": f"c{night:06d}", "branch": "main"}


def one_of(name: str, night: int, **changes: object) -> PastScenario:
    told = {"scenario": name, "invocation": f"I{night:04d}", "hours": 2 + 24 * night, "subject": subject_of(night)}
    return result("pass", **{**told, **changes})  # type: ignore[arg-type]  # passed on to the result builder


@given(
    st.lists(st.integers(0, 60), max_size=80).map(lambda hours: sorted((one * HOUR for one in hours), reverse=True)),
    st.integers(1, 9),
)
def test_pages_of_nights_hold_every_one_once(instants: list[int], count: int) -> None:
    """Paging from newest to oldest shows each invocation once, and the links back retrace the same pages."""
    way, shown, before = [], 0, None
    while True:
        here = find_page_span(instants, before, count=count)
        assert here.newer == (way[-1] if way else None)
        assert here.later == bool(way)
        assert [one for one in instants if before is None or one < before] == instants[shown:]
        way.append(before)
        shown += here.size
        if here.older is None:
            break
        before = here.older
    assert shown == len(instants)
    assert tuple(way) == find_page_starts(instants, count=count)


@given(st.lists(st.integers(1, 500), max_size=60), st.integers(1, 700))
def test_parts_hold_every_row_in_order_and_are_no_larger_than_they_must(weights: list[int], most: int) -> None:
    """The pages contain all rows in order, and a page exceeds the limit only if it has a single row."""
    told = [weights[one] for one in paginate_rows(weights, max_bytes=most)]
    assert [weight for part in told for weight in part] == weights
    assert all(sum(part) <= most or len(part) == 1 for part in told)


def columns(page: str | None) -> list[str]:
    assert page is not None
    return re.findall(r'<th scope="col"><a href="[^"]*invocation/(I\d+)\.html', page)


def link(page: str, name: str) -> str | None:
    found = re.search(rf'<a [^>]*href="([^"]*)">{name}</a>', page)
    return found[1] if found else None


@pytest.mark.parametrize("served", [True, False])
def test_older_nights_are_reached_link_by_link_and_newer_ones_back(served: bool) -> None:
    """Each of a hundred nightly runs is on one page, and the links lead there and back."""
    made = site(nights(100), served=served)
    path, seen, way = paths.GRID, [], []
    while True:
        page = made.page(path) or ""
        seen += columns(page)
        way.append(path)
        if (more := link(page, "Older runs")) is None:
            break
        path = urljoin(path, more)
    assert seen == [f"I{night:04d}" for night in range(100)]
    assert len(way) == -(-100 // GRID_COLUMNS)
    for newer in reversed(way[:-1]):
        path = urljoin(path, link(made.page(path) or "", "Newer runs") or "")
        assert path == newer


def test_all_pages_of_the_grid_are_made_and_lead_to_each_other() -> None:
    """Each scenario appears once for each page of nightly runs, and no grid link is broken."""
    names = tuple(f"scenario-{number:03d}" for number in range(60))
    made = sources(nights(40, names))
    pages = {paths.GRID: Site(made).page(paths.GRID) or "", **dict(render_all_grid_subpages(made))}
    assert len(pages) >= 4
    rows = [row for page in pages.values() for row in re.findall(r'<tr data-search="([\w-]+)', page)]
    assert sorted(rows) == sorted(2 * names)
    for path, page in pages.items():
        led = {urljoin(path, href) for href in re.findall(r'href="([^"#?]*\.html)', page)}
        assert {one for one in led if one.startswith("grid")} <= set(pages)
        assert Site(made).page(path) == page


def test_an_export_has_the_older_nights(tmp_path: Path) -> None:
    """The export writes pages for older nightly runs, and the newest page links to them."""
    export_site(site(nights(35)), tmp_path / "site", progress=lambda _: None)
    older = link((tmp_path / "site" / paths.GRID).read_text(), "Older runs") or ""
    assert columns((tmp_path / "site" / older).read_text()) == [f"I{night:04d}" for night in range(GRID_COLUMNS, 35)]


def test_a_server_shows_the_nights_before_an_instant_and_rows_that_hold_words() -> None:
    """``?before=`` and ``?q=`` filter across all grid pages. An invalid ``before`` falls back to the newest page."""
    names = tuple(f"scenario-{number:03d}" for number in range(60))
    made = site(nights(40, names), served=True)
    assert columns(made.page(paths.GRID, {"before": str(NOW - 24 * HOUR)}))[0] == "I0001"
    found = made.page(paths.GRID, {"q": "scenario-059 pass"}) or ""
    assert re.findall(r'<tr data-search="([\w-]+)', found) == ["scenario-059"]
    assert 'value="scenario-059 pass"' in found
    for senseless in ("-1", "0", "x", "9" * 40, str(2**63)):
        assert columns(made.page(paths.GRID, {"before": senseless}))[0] == "I0000"
    assert made.page("grid/before-0.html") is None
    assert made.page("grid/newest-1.html") is None  # the first page has a different path
    assert made.page("grid/newest-99.html") is None
    assert made.page(f"grid/before-{'9' * 19}.html") is None


def test_words_that_nothing_holds_show_no_row_and_say_so() -> None:
    """The page still renders, with a count of zero and the escaped search text."""
    page = site(nights(3), served=True).page(paths.GRID, {"q": "<script>no"}) or ""
    assert "<tr data-search" not in page
    assert 'value="&lt;script&gt;no"' in page
    assert "0 of 0 scenarios" in page


@pytest.fixture(scope="module")
def large() -> CachedReader:
    """A cached history of thirty nightly runs with two thousand scenarios."""
    return CachedReader(many(GRID_COLUMNS), lambda: "")


def many(count: int) -> MemoryHistory:
    """Return ``count`` nightly runs of two thousand scenarios in 40 modules. 3 % of them fail in the newest three."""
    held = MemoryHistory()
    for night in range(count):
        several = []
        for number in range(MANY):
            failed = number % 33 == 7 and night < 3
            runs = (one_run("fail" if failed else "pass", prefix=f"R{night}-{number}-"),)
            one = one_of(f"module-{number % 40}-holds-through-a-fault-{number:04d}", night, modules=(f"module-{number % 40}",))
            several.append(result("fail", runs=runs, scenario=one.scenario, invocation=one.invocation, hours=2 + 24 * night,
                subject=one.subject, modules=one.modules) if failed else one)  # fmt: skip
        held.add(invocation(several), several)
    return held


@pytest.mark.slow
@pytest.mark.parametrize("served", [True, False])
def test_no_page_is_large_with_two_thousand_scenarios(large: CachedReader, served: bool) -> None:
    """Each kind of page stays under 300 kB."""
    made = site(large, served=served)
    pages = [
        *PAGES,
        paths.grid_page(None, 40),
        paths.invocation_page("I0000"),
        paths.scenario_page(FAILING),
        paths.run_page("R0-7-1"),
    ]
    texts = {path: made.page(path) for path in pages}
    # The default page is already by version.
    assert {path for path, text in texts.items() if text is None} <= {"by-version.html"}
    assert {path: len(text.encode()) for path, text in texts.items() if text and len(text.encode()) >= LARGEST} == {}


def test_the_page_of_the_gate_is_not_large_either() -> None:
    """The gate page shows the first items and reports how many it omits."""
    page = Site(sources(many(1), rules=policy(POLICY))).page(paths.GATE) or ""
    assert len(page.encode()) < LARGEST
    assert f"{MANY - MAX_ITEMS} more are not shown" in page


def test_the_first_rows_of_many_are_those_that_fail(large: CachedReader) -> None:
    """The first page of a grid with two thousand scenarios shows the failures without a filter."""
    rows = re.findall(r'<tr data-search="([^"]*)', site(large).page(paths.GRID) or "")
    assert len(rows) >= 20
    assert all(" fail" in row for row in rows)


def test_older_results_of_a_scenario_are_reached_link_by_link() -> None:
    """The links from a scenario's page reach all its results, and the export renders the same pages."""
    made, count = sources(nights(520)), 520
    path, seen, way = paths.scenario_page("leader-killed"), set(), []
    while True:
        page = Site(made).page(path) or ""
        assert len(page) < LARGEST
        seen |= set(re.findall(r"invocation/(I\d+)\.html", page))
        way.append(path)
        if (more := link(page, "Older results")) is None:
            break
        path = urljoin(path, more)
    assert seen == {f"I{night:04d}" for night in range(count)}
    assert [path for path, _ in render_all_older_results_pages(made, "leader-killed", page_size=SCENARIO_RESULTS)] == way[1:]
    assert len(way) == 4


def test_results_of_one_instant_do_not_fall_between_two_pages() -> None:
    """No result is lost when a page boundary falls among three clusters that started at the same time."""
    held = MemoryHistory()
    for number in range(450):
        one = result("pass", invocation=f"I{number:04d}", hours=2 + 24 * (number // 3))
        held.add(invocation([one]), [one])
    pages = [Site(sources(held)).page(paths.scenario_page("leader-killed")) or ""]
    pages += [text for _, text in render_all_older_results_pages(sources(held), "leader-killed", page_size=SCENARIO_RESULTS)]
    assert {name for page in pages for name in re.findall(r"invocation/(I\d+)\.html", page)} == {
        f"I{number:04d}" for number in range(450)
    }


def test_a_hostile_name_has_its_older_results_too() -> None:
    """The link to older results works for any scenario name, and the page escapes the name."""
    name = "a~41.5 <script>alert(1)</script>/..\u202e"
    held = nights(SCENARIO_RESULTS + 3, (name,))
    path = urljoin(paths.scenario_page(name), link(site(held).page(paths.scenario_page(name)) or "", "Older results") or "")
    page = site(held).page(path) or ""
    assert f"I{SCENARIO_RESULTS + 2:04d}" in page
    assert "<script>alert" not in page
    assert "\u202e" not in page


NO_PAGES = ("leader-killed.html", "leader-killed.x.html", "leader-killed.0.html", ".5.html", "nobody.5.html")


@pytest.mark.parametrize("file", NO_PAGES)
def test_there_is_no_page_of_older_results_that_there_are_not(file: str) -> None:
    """There is no page for a malformed name, a time before all results, or an unknown scenario."""
    assert site(nights(3)).page(f"older/{file}") is None


def test_hundreds_of_modules_show_the_worst_and_say_how_many_are_left() -> None:
    """With hundreds of modules, the readiness page stays small and omits only the best ones."""
    held = MemoryHistory()
    several = [one_of(f"s{number:03d}", 0, modules=(f"m{number:03d}",)) for number in range(400)]
    several[390] = result("fail", scenario="s390", invocation="I0000", subject=subject_of(0), modules=("m390",))
    held.add(invocation(several), several)
    page = site(held).page(paths.READINESS) or ""
    assert len(page.encode()) < LARGEST
    assert re.findall(r">(m\d+)</a></th>", page)[0] == "m390"
    assert "And 150 more modules" in page
