"""Tests for the pagination of the deliveries page: order, completeness and page size."""

import re
from collections.abc import Sequence

import pytest

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.pages.deliveries import MAX_ROWS, NEWEST_DELIVERIES
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources
from meshkit_chaos.notify.messages.content import Message
from meshkit_chaos.notify.model import Delivery, DeliveryState, NotifyAction
from tests.support.gate.gate_builders import NOW, SECOND, make_history, make_result


def make_delivery(number: int, state: DeliveryState = "delivered", *, title: str = "About") -> Delivery:
    """Return a delivery. A higher number makes it older."""
    message = Message(title=f"{title} {number:04}", lead="", tone="bad")
    action = NotifyAction(
        key=f"v1:{number}", channel="chat", thread=f"{number}", occasion="summary", message=message, reason="r",
        at=NOW - number * SECOND,
    )  # fmt: skip
    return Delivery(action=action, state=state, error="x" * 300 if state == "dead" else "")


def make_site(held: Sequence[Delivery], *, served: bool = False) -> Site:
    sources = DataSources(
        reader=make_history(make_result("pass")),
        settings=DashboardSettings(project="mesh", served=served),
        clock=ManualClock(wall_ns=NOW),
        deliveries=lambda count: tuple(held[:count]),
    )
    return Site(sources)


def export_delivery_pages(held: Sequence[Delivery]) -> dict[str, str]:
    """Return the exported delivery pages in page order. An export itself writes the first page last."""
    pages = {path: text for path, text in make_site(held).every() if path.startswith("deliveries")}
    return {path: pages[path] for path in sorted(pages, key=lambda path: int(path.partition("/")[2].partition(".")[0] or 1))}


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


def test_long_texts_do_not_make_pages_large() -> None:
    """Each page stays below 300 kB, however long the titles and errors are."""
    held = [make_delivery(number, "dead", title="\N{GRINNING FACE}" * 150) for number in range(NEWEST_DELIVERIES)]
    pages = export_delivery_pages(held)
    assert max(len(text.encode()) for text in pages.values()) < 300_000
    assert sum(text.count("<tr data-search") for text in pages.values()) == NEWEST_DELIVERIES


def test_last_page_notes_omitted_older_deliveries() -> None:
    """The last page has a note about older deliveries only if some did not fit."""
    pages = list(export_delivery_pages([make_delivery(number) for number in range(NEWEST_DELIVERIES + 5)]).values())
    assert f"These pages show only the latest {NEWEST_DELIVERIES}" in pages[-1]
    assert not [page for page in pages[:-1] if "These pages show only the latest" in page]
    assert (
        "These pages show only the latest"
        not in list(export_delivery_pages([make_delivery(number) for number in range(200)]).values())[-1]
    )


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
