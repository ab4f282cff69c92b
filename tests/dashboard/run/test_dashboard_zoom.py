"""Browser tests for the run page, where one time range controls the charts, the journal and the member logs."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from browser import watched
from history_builder import opened
from log_builder import logged
from test_dashboard_logs import line, run_page, site

pytestmark = [pytest.mark.slow, pytest.mark.timeout(120)]


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory with the page of a run that has a log.

    It is built before the browser starts, as each needs its own event loop.
    """
    folder = tmp_path_factory.mktemp("zoom")
    lines = b"".join(line(second / 10, f"line-{second}-", "error" if second == 50 else "info") for second in range(90))
    with opened(folder / "history") as history:
        history.add(logged(folder / "out", {"node-1/node-1.log": lines}))
        (folder / "run.html").write_text(run_page(site(history), history), encoding="utf-8")
    return folder


@pytest.fixture(scope="module")
def page(folder: Path, browser: Any) -> Iterator[Any]:
    """The run page, opened from the file system and monitored for errors."""
    with watched(browser, folder.as_uri()) as one:
        yield one.go("run.html")


@pytest.fixture(autouse=True)
def _whole(page: Any) -> None:
    page.get_by_role("button", name="whole run").click()


def stretch(page: Any) -> tuple[float, float]:
    """Return the values of the from and to fields."""
    return tuple(float(page.locator(f".zoom [name={name}]").input_value()) for name in ("from", "to"))  # type: ignore[return-value]  # always two values


def shown(page: Any, rows: str) -> list[float]:
    """Return the times of the visible rows, in seconds."""
    return list(page.eval_on_selector_all(rows, "rows => rows.filter(row => !row.hidden).map(row => Number(row.dataset.at))"))


LOGS, EVENTS = ".logs tbody tr[data-at]", ".events tr[data-at]"


def test_a_button_moves_everything(page: Any) -> None:
    """The buttons zoom the charts, the journal and the logs to the fault, and back to the whole run."""
    every = len(shown(page, LOGS)), len(shown(page, EVENTS))
    wide = page.locator(".course > .time-line rect.fault:not(.moving)").first.bounding_box()["width"]
    page.get_by_role("button", name="fault", exact=True).click()
    start, end = stretch(page)
    assert start < 0 < end
    for rows in (LOGS, EVENTS):
        assert shown(page, rows)
        assert all(start <= at <= end for at in shown(page, rows))
    assert page.locator(".course > .time-line rect.fault:not(.moving)").first.bounding_box()["width"] > 1.2 * wide
    assert "events are in the selected time range" in (page.locator("[data-in-window]").text_content() or "")
    page.get_by_role("button", name="whole run").click()
    assert (len(shown(page, LOGS)), len(shown(page, EVENTS))) == every


def test_a_keyboard_does_it_all(page: Any) -> None:
    """The buttons and the two fields set the range by keyboard, and an invalid range gets an error message."""
    whole = stretch(page)
    page.get_by_role("button", name="Zoom in").focus()
    page.keyboard.press("Enter")
    closer = stretch(page)
    assert closer[1] - closer[0] == pytest.approx((whole[1] - whole[0]) / 2, abs=0.01)
    page.get_by_role("button", name="Move later").press("Enter")
    assert stretch(page)[0] > closer[0]
    page.locator(".zoom [name=from]").fill("1")
    page.locator(".zoom [name=to]").fill("2")
    page.keyboard.press("Tab")
    assert stretch(page) == (1.0, 2.0)
    page.locator(".zoom [name=from]").fill("3")
    page.keyboard.press("Tab")
    assert (
        page.locator(".zoom [name=from]").evaluate("one => one.validationMessage")
        == "The start time must be before the end time."
    )


def test_a_drag_over_a_drawing_shows_that_part(page: Any) -> None:
    """Dragging over the middle half of a plot zooms to it, and a double click resets the range."""
    whole = stretch(page)
    box = page.locator(".plot:not(.close-up)").first.bounding_box()
    for share, act in ((0.25, page.mouse.down), (0.75, page.mouse.up)):
        page.mouse.move(box["x"] + share * box["width"], box["y"] + box["height"] / 2)
        act()
    start, end = stretch(page)
    assert end - start == pytest.approx((whole[1] - whole[0]) / 2, rel=0.02)
    page.mouse.dblclick(box["x"] + 30, box["y"] + 20)
    assert stretch(page) == whole


def test_evidence_and_lines_move_the_stretch(page: Any) -> None:
    """A link to an event opens the journal there, and a click on a log line centres the range on it."""
    link = page.locator(".findings a[href^='#event-']").first
    anchor = (link.get_attribute("href") or "").removeprefix("#")
    link.click()
    row = page.locator(f"[id='{anchor}']")
    assert row.is_visible()
    start, end = stretch(page)
    assert start <= float(row.get_attribute("data-at") or "nan") <= end
    page.get_by_role("button", name="whole run").click()
    line_row = page.locator(f"{LOGS}.error").first
    line_row.click()
    start, end = stretch(page)
    assert (start + end) / 2 == pytest.approx(float(line_row.get_attribute("data-at")), abs=1.5)


def test_lines_are_found_by_level_and_words(page: Any) -> None:
    """The log filters show how many lines match."""
    page.locator("[name=level]").select_option("error")
    assert page.locator("[data-logs-count]").text_content() == "1 of 90 lines"
    page.locator("[name=level]").select_option("")
    page.locator("[name=words]").fill("line-50-")
    assert page.locator("[data-logs-count]").text_content() == "1 of 90 lines"
    page.locator("[name=words]").fill("")


def test_a_link_that_cannot_be_read_shows_the_whole_run(page: Any) -> None:
    """An invalid escape in the URL fragment is ignored and does not break the script."""
    page.evaluate("location.hash = '#%'")
    page.reload()
    start, end = stretch(page)
    assert start < end
