"""Tests for the pagination of the deliveries page: order, completeness and page size."""

import re

import pytest

from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.pages.deliveries import MAX_ROWS, NEWEST_DELIVERIES
from tests.support.dashboard.delivery_builders import export_delivery_pages, make_delivery, make_site


def extract_titles(page: str) -> list[str]:
    return re.findall(r"About (\d+)", page.partition("<tbody>")[2].partition("</tbody>")[0])


def test_each_delivery_appears_once_with_problems_first() -> None:
    """Each delivery is on exactly one page, and an old dead delivery is at the top of the first page."""
    held = [make_delivery(number, "dead" if number == 333 else "delivered") for number in range(400)]
    pages = export_delivery_pages(held)
    assert list(pages) == ["deliveries.html", *(f"deliveries/{part}.html" for part in range(2, len(pages) + 1))]
    shown = [extract_titles(page) for page in pages.values()]
    assert shown[0][0] == "0333"
    assert [one for page in shown for one in page] == ["0333", *(f"{number:04}" for number in range(400) if number != 333)]
    assert max(map(len, shown)) == MAX_ROWS


def test_server_and_export_give_same_pages() -> None:
    """The server returns the same text at every path that the export writes."""
    held = [make_delivery(number) for number in range(200)]
    for path, text in export_delivery_pages(held).items():
        assert make_site(held).page(path) == text


def test_pages_link_to_each_other() -> None:
    """Every pagination link leads to an existing page, and each page shows the overall status."""
    pages = export_delivery_pages([make_delivery(number, "dead" if number == 7 else "delivered") for number in range(200)])
    for path, text in pages.items():
        assert "1 delivery needs attention" in text
        nav = text.partition('aria-label="Pages of deliveries"')[2].partition("</nav>")[0]
        found = re.findall(r'href="([^"]+)"', nav)
        here = "" if "/" not in path else "../"
        assert {f"{here}{one}" for one in pages} == set(found)
        assert f"page {list(pages).index(path) + 1} of {len(pages)}" in nav


@pytest.mark.parametrize("path", ["deliveries/1.html", "deliveries/9.html", "deliveries/02.html", "deliveries/x.html"])
def test_invalid_page_number_has_no_page(path: str) -> None:
    """Each page has exactly one path, and there is no page after the last."""
    assert make_site([make_delivery(number) for number in range(200)]).page(path) is None


def test_server_search_covers_all_pages() -> None:
    """The search finds a delivery on a later page, and served pages link to the search."""
    served = make_site([make_delivery(number) for number in range(NEWEST_DELIVERIES)], served=True)
    found = served.page(urls.SEARCH, {"q": f"about {NEWEST_DELIVERIES - 1}"}) or ""
    assert f"About {NEWEST_DELIVERIES - 1}" in found
    assert '<a href="../search.html">search</a> to look' in (served.page("deliveries/3.html") or "")
    assert (
        "search</a> to look" not in export_delivery_pages([make_delivery(number) for number in range(200)])["deliveries/3.html"]
    )


def test_few_deliveries_need_no_pagination() -> None:
    """There is no pagination when all deliveries fit on one page."""
    pages = export_delivery_pages([make_delivery(number) for number in range(MAX_ROWS)])
    assert list(pages) == [urls.DELIVERIES]
    assert "Pages of deliveries" not in pages[urls.DELIVERIES]
