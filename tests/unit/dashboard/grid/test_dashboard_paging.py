"""Tests that many nightly runs and scenarios are split into small pages without loss, both served and exported."""

import re
from pathlib import Path
from urllib.parse import urljoin

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.export import export_site
from meshkit_chaos.dashboard.nights import find_page_span, iter_page_starts, paginate_rows
from meshkit_chaos.dashboard.pages.grid import render_all_grid_subpages
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.dashboard.sources import GRID_COLUMNS
from meshkit_chaos.history.in_memory import MemoryHistory
from meshkit_chaos.history.trends.changes import SCENARIO_RESULTS
from tests.support.dashboard.large_histories import MAX_PAGE_BYTES, make_nightly_result, make_site, make_sources, make_subject
from tests.support.gate.gate_builders import HOUR, NOW, make_invocation, make_result


def make_nightly_history(count: int, names: tuple[str, ...] = ("leader-killed",)) -> MemoryHistory:
    """Return a history of ``count`` nightly runs, one day apart."""
    held = MemoryHistory()
    for night in range(count):
        several = [make_nightly_result(name, night) for name in names]
        held.add(make_invocation(several), several)
    return held


@given(
    st.lists(st.integers(0, 60), max_size=80).map(lambda hours: sorted((one * HOUR for one in hours), reverse=True)),
    st.integers(1, 9),
)
def test_paging_shows_each_invocation_once(instants: list[int], count: int) -> None:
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
    assert way == (list(iter_page_starts(instants, count=count, until=len(instants))) or [None])


@given(st.lists(st.integers(1, 500), max_size=60), st.integers(1, 700))
def test_pagination_keeps_row_order_and_size_limit(weights: list[int], most: int) -> None:
    """The pages contain all rows in order, and a page exceeds the limit only if it has a single row."""
    parts = [weights[one] for one in paginate_rows(weights, max_bytes=most)]
    assert [weight for part in parts for weight in part] == weights
    assert all(sum(part) <= most or len(part) == 1 for part in parts)


def extract_columns(page: str | None) -> list[str]:
    assert page is not None
    return re.findall(r'<th scope="col"><a href="[^"]*invocation/(I\d+)\.html', page)


def find_link(page: str, name: str) -> str | None:
    found = re.search(rf'<a [^>]*href="([^"]*)">{name}</a>', page)
    return found[1] if found else None


@pytest.mark.parametrize("served", [True, False])
def test_older_and_newer_links_reach_every_night(served: bool) -> None:
    """Each of a hundred nightly runs is on one page, and the links lead there and back."""
    made = make_site(make_nightly_history(100), served=served)
    path, seen, way = urls.GRID, [], []
    while True:
        page = made.page(path) or ""
        seen += extract_columns(page)
        way.append(path)
        if (more := find_link(page, "Older runs")) is None:
            break
        path = urljoin(path, more)
    assert seen == [f"I{night:04d}" for night in range(100)]
    assert len(way) == -(-100 // GRID_COLUMNS)
    for newer in reversed(way[:-1]):
        path = urljoin(path, find_link(made.page(path) or "", "Newer runs") or "")
        assert path == newer


def test_all_grid_pages_are_rendered_and_linked() -> None:
    """Each scenario appears once for each page of nightly runs, and no grid link is broken."""
    names = tuple(f"scenario-{number:03d}" for number in range(60))
    made = make_sources(make_nightly_history(40, names))
    pages = {
        urls.GRID: Site(made).page(urls.GRID) or "",
        **dict(render_all_grid_subpages(made, invocations=40)),
    }
    assert len(pages) >= 4
    rows = [row for page in pages.values() for row in re.findall(r'<tr data-search="([\w-]+)', page)]
    assert sorted(rows) == sorted(2 * names)
    for path, page in pages.items():
        led = {urljoin(path, href) for href in re.findall(r'href="([^"#?]*\.html)', page)}
        assert {one for one in led if one.startswith("grid")} <= set(pages)
        assert Site(made).page(path) == page


def test_export_includes_older_nights(tmp_path: Path) -> None:
    """The export writes pages for older nightly runs, and the newest page links to them."""
    export_site(make_site(make_nightly_history(35)), tmp_path / "site", progress=lambda _: None)
    older = find_link((tmp_path / "site" / urls.GRID).read_text(), "Older runs") or ""
    assert extract_columns((tmp_path / "site" / older).read_text()) == [f"I{night:04d}" for night in range(GRID_COLUMNS, 35)]


def test_server_filters_grid_by_time_and_text() -> None:
    """``?before=`` and ``?q=`` filter across all grid pages. An invalid ``before`` falls back to the newest page."""
    names = tuple(f"scenario-{number:03d}" for number in range(60))
    made = make_site(make_nightly_history(40, names), served=True)
    assert extract_columns(made.page(urls.GRID, {"before": str(NOW - 24 * HOUR)}))[0] == "I0001"
    found = made.page(urls.GRID, {"q": "scenario-059 pass"}) or ""
    assert re.findall(r'<tr data-search="([\w-]+)', found) == ["scenario-059"]
    assert 'value="scenario-059 pass"' in found
    for senseless in ("-1", "0", "x", "9" * 40, str(2**63)):
        assert extract_columns(made.page(urls.GRID, {"before": senseless}))[0] == "I0000"
    assert made.page("grid/before-0.html") is None
    assert made.page("grid/newest-1.html") is None  # the first page has a different path
    assert made.page("grid/newest-99.html") is None
    assert made.page(f"grid/before-{'9' * 19}.html") is None


def test_filter_without_matches_shows_no_rows() -> None:
    """The page still renders, with a count of zero and the escaped search text."""
    page = make_site(make_nightly_history(3), served=True).page(urls.GRID, {"q": "<script>no"}) or ""
    assert "<tr data-search" not in page
    assert 'value="&lt;script&gt;no"' in page
    assert "0 of 0 scenarios" in page


def test_older_links_reach_every_result_of_a_scenario() -> None:
    """The links from a scenario's page reach all its results."""
    made, count = make_sources(make_nightly_history(520)), 520
    path, seen, way = urls.scenario_page("leader-killed"), set(), []
    while True:
        page = Site(made).page(path) or ""
        assert len(page) < MAX_PAGE_BYTES
        seen |= set(re.findall(r"invocation/(I\d+)\.html", page))
        way.append(path)
        if (more := find_link(page, "Older results")) is None:
            break
        path = urljoin(path, more)
    assert seen == {f"I{night:04d}" for night in range(count)}
    assert len(way) == 4


def test_simultaneous_results_are_not_lost_between_pages() -> None:
    """No result is lost when a page boundary falls among three clusters that started at the same time."""
    held = MemoryHistory()
    for number in range(450):
        one = make_result("pass", invocation=f"I{number:04d}", hours=2 + 24 * (number // 3))
        held.add(make_invocation([one]), [one])
    path = urls.scenario_page("leader-killed")
    pages = [make_site(held).page(path) or ""]
    while (more := find_link(pages[-1], "Older results")) is not None:
        pages.append(make_site(held).page(path := urljoin(path, more)) or "")
    assert {name for page in pages for name in re.findall(r"invocation/(I\d+)\.html", page)} == {
        f"I{number:04d}" for number in range(450)
    }


def test_older_results_work_for_hostile_scenario_name() -> None:
    """The link to older results works for any scenario name, and the page escapes the name."""
    name = "a~41.5 <script>alert(1)</script>/..\u202e"
    held = make_nightly_history(SCENARIO_RESULTS + 3, (name,))
    path = urljoin(
        urls.scenario_page(name),
        find_link(make_site(held).page(urls.scenario_page(name)) or "", "Older results") or "",
    )
    page = make_site(held).page(path) or ""
    assert f"I{SCENARIO_RESULTS + 2:04d}" in page
    assert "<script>alert" not in page
    assert "\u202e" not in page


INVALID_PAGE_NAMES = ("leader-killed.html", "leader-killed.x.html", "leader-killed.0.html", ".5.html", "nobody.5.html")


@pytest.mark.parametrize("file", INVALID_PAGE_NAMES)
def test_invalid_older_results_path_has_no_page(file: str) -> None:
    """There is no page for a malformed name, a time before all results, or an unknown scenario."""
    assert make_site(make_nightly_history(3)).page(f"older/{file}") is None


def test_readiness_shows_worst_modules_and_counts_the_rest() -> None:
    """With hundreds of modules, the readiness page stays small and omits only the best ones."""
    held = MemoryHistory()
    several = [make_nightly_result(f"s{number:03d}", 0, modules=(f"m{number:03d}",)) for number in range(400)]
    several[390] = make_result("fail", scenario="s390", invocation="I0000", subject=make_subject(0), modules=("m390",))
    held.add(make_invocation(several), several)
    page = make_site(held).page(urls.READINESS) or ""
    assert len(page.encode()) < MAX_PAGE_BYTES
    assert re.findall(r"</svg> (m\d+)", page)[0] == "m390"
    assert "and 280 more, none worse" in page
