"""Tests for the pagination of the deliveries page: order, completeness and page size."""

from meshkit_chaos.dashboard.pages.deliveries import NEWEST_DELIVERIES
from tests.support.dashboard.delivery_builders import export_delivery_pages, make_delivery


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
