"""Browser tests for the run page, where one time range controls the charts, the journal and the member logs."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.dashboard.browser import open_monitored_page
from tests.support.dashboard.run_page import make_log_line, make_site, render_only_run_page
from tests.support.history.history_builder import open_test_history
from tests.support.history.log_builder import write_results_with_logs

pytestmark = pytest.mark.timeout(120)


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory with the page of a run that has a log.

    It is built before the browser starts, as each needs its own event loop.
    """
    folder = tmp_path_factory.mktemp("zoom")
    lines = b"".join(make_log_line(second / 10, f"line-{second}-", "error" if second == 50 else "info") for second in range(90))
    with open_test_history(folder / "history") as history:
        history.add(write_results_with_logs(folder / "out", {"node-1/node-1.log": lines}))
        (folder / "run.html").write_text(render_only_run_page(make_site(history), history), encoding="utf-8")
    return folder


@pytest.fixture(scope="module")
def page(folder: Path, browser: Any) -> Iterator[Any]:
    """The run page, opened from the file system and monitored for errors."""
    with open_monitored_page(browser, folder.as_uri()) as one:
        yield one.go("run.html")


@pytest.fixture(autouse=True)
def _whole(page: Any) -> None:
    page.get_by_role("button", name="whole run").click()


def read_time_range(page: Any) -> tuple[float, float]:
    """Return the values of the from and to fields."""
    return tuple(float(page.locator(f".zoom [name={name}]").input_value()) for name in ("from", "to"))  # type: ignore[return-value]  # always two values


def read_visible_times(page: Any, rows: str) -> list[float]:
    """Return the times of the visible rows, in seconds."""
    return list(page.eval_on_selector_all(rows, "rows => rows.filter(row => !row.hidden).map(row => Number(row.dataset.at))"))


LOGS, EVENTS = ".logs tbody tr[data-at]", ".events tr[data-at]"


def test_zoom_button_updates_charts_journal_and_logs(page: Any) -> None:
    """The buttons zoom the charts, the journal and the logs to the fault, and back to the whole run."""
    every = len(read_visible_times(page, LOGS)), len(read_visible_times(page, EVENTS))
    wide = page.locator(".course > .time-line rect.fault:not(.moving)").first.bounding_box()["width"]
    page.get_by_role("button", name="fault", exact=True).click()
    start, end = read_time_range(page)
    assert start < 0 < end
    for rows in (LOGS, EVENTS):
        assert read_visible_times(page, rows)
        assert all(start <= at <= end for at in read_visible_times(page, rows))
    assert page.locator(".course > .time-line rect.fault:not(.moving)").first.bounding_box()["width"] > 1.2 * wide
    assert "events are in the selected time range" in (page.locator("[data-in-window]").text_content() or "")
    page.get_by_role("button", name="whole run").click()
    assert (len(read_visible_times(page, LOGS)), len(read_visible_times(page, EVENTS))) == every


def test_zoom_works_by_keyboard(page: Any) -> None:
    """The buttons and the two fields set the range by keyboard, and an invalid range gets an error message."""
    whole = read_time_range(page)
    page.get_by_role("button", name="Zoom in").focus()
    page.keyboard.press("Enter")
    closer = read_time_range(page)
    assert closer[1] - closer[0] == pytest.approx((whole[1] - whole[0]) / 2, abs=0.01)
    page.get_by_role("button", name="Move later").press("Enter")
    assert read_time_range(page)[0] > closer[0]
    page.locator(".zoom [name=from]").fill("1")
    page.locator(".zoom [name=to]").fill("2")
    page.keyboard.press("Tab")
    assert read_time_range(page) == (1.0, 2.0)
    page.locator(".zoom [name=from]").fill("3")
    page.keyboard.press("Tab")
    assert (
        page.locator(".zoom [name=from]").evaluate("one => one.validationMessage")
        == "The start time must be before the end time."
    )


def test_dragging_over_a_chart_zooms_in(page: Any) -> None:
    """Dragging over the middle half of a plot zooms to it, and a double click resets the range."""
    whole = read_time_range(page)
    box = page.locator(".plot:not(.close-up)").first.bounding_box()
    for share, act in ((0.25, page.mouse.down), (0.75, page.mouse.up)):
        page.mouse.move(box["x"] + share * box["width"], box["y"] + box["height"] / 2)
        act()
    start, end = read_time_range(page)
    assert end - start == pytest.approx((whole[1] - whole[0]) / 2, rel=0.02)
    page.mouse.dblclick(box["x"] + 30, box["y"] + 20)
    assert read_time_range(page) == whole


def test_event_links_and_log_lines_move_the_range(page: Any) -> None:
    """A link to an event opens the journal there, and a click on a log line centres the range on it."""
    link = page.locator(".findings a[href^='#event-']").first
    anchor = (link.get_attribute("href") or "").removeprefix("#")
    link.click()
    row = page.locator(f"[id='{anchor}']")
    assert row.is_visible()
    start, end = read_time_range(page)
    assert start <= float(row.get_attribute("data-at") or "nan") <= end
    page.get_by_role("button", name="whole run").click()
    line_row = page.locator(f"{LOGS}.error").first
    line_row.click()
    start, end = read_time_range(page)
    assert (start + end) / 2 == pytest.approx(float(line_row.get_attribute("data-at")), abs=1.5)


def test_logs_can_be_filtered_by_level_and_text(page: Any) -> None:
    """The log filters show how many lines match."""
    page.locator("[name=level]").select_option("error")
    assert page.locator("[data-logs-count]").text_content() == "1 of 90 lines"
    page.locator("[name=level]").select_option("")
    page.locator("[name=words]").fill("line-50-")
    assert page.locator("[data-logs-count]").text_content() == "1 of 90 lines"
    page.locator("[name=words]").fill("")


def test_malformed_url_fragment_shows_whole_run(page: Any) -> None:
    """An invalid escape in the URL fragment is ignored and does not break the script."""
    page.evaluate("location.hash = '#%'")
    page.reload()
    start, end = read_time_range(page)
    assert start < end
