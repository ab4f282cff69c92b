"""Tests of the served and exported pages in a real browser: layout, accessibility and interaction."""

import re
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from meshkit_chaos.dashboard import urls
from tests.support.dashboard.browser import PHONE, open_monitored_page
from tests.support.dashboard.browser_pages import resolve_page_path
from tests.support.dashboard.browser_test_site import HOSTILE_SCENARIO, SCENARIOS

if TYPE_CHECKING:
    from tests.support.dashboard.browser_test_site import BrowserTestSite

from typing import TYPE_CHECKING

from meshkit_chaos.dashboard.router import PAGES
from tests.support.dashboard.browser import LAPTOP, SMALL_PHONE, WALL

if TYPE_CHECKING:
    from tests.support.dashboard.browser_test_site import BrowserTestSite


pytestmark = pytest.mark.timeout(180)


BOTH_MODES = pytest.mark.parametrize("mode", ["server", "file"])
_REACHABLE = """() => {
  const all = document.querySelectorAll("a[href], button, input, select, summary, [tabindex='0']");
  const there = (one) => one.checkVisibility() && one.getClientRects().length && !one.disabled && one.tabIndex >= 0;
  const shown = [...all].filter(there);
  shown.forEach((one, number) => { one.dataset.number = number; });
  return shown.length;
}"""
_FOCUSED = """() => {
  const one = document.activeElement;
  if (one === document.body) return null;
  const style = getComputedStyle(one), box = one.getClientRects()[0];
  const seen = document.elementFromPoint(box.x + box.width / 2, box.y + Math.min(box.height, innerHeight - box.y) / 2);
  const ringed = style.outlineStyle !== "none" && parseFloat(style.outlineWidth) >= 2;
  return [one.dataset.number ?? "", ringed, !!seen && (one.contains(seen) || seen.contains(one)), one.outerHTML.slice(0, 160)];
}"""


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    "page", ["index.html", "grid.html", "gate.html", "compare.html", f"scenario/{HOSTILE_SCENARIO}.html", "run"]
)
def test_everything_is_reached_by_tab(page: str, world: BrowserTestSite, browser: Any, homes: dict[str, str]) -> None:
    """Each link, button, field and region gets the focus, shows a focus ring and is not covered."""
    with open_monitored_page(
        browser, homes["server"], reduced_motion="reduce"
    ) as one:  # scrolls the focused element into view immediately
        shown = one.go(resolve_page_path(page, world))
        count = shown.evaluate(_REACHABLE)
        assert count > 10
        reached = set()
        for _ in range(count + 10):
            shown.keyboard.press("Tab")
            focused = shown.evaluate(_FOCUSED)
            if focused is None:
                break
            number, ringed, seen, text = focused
            assert ringed, text
            assert seen, text
            reached.add(number)
        missed = {str(number) for number in range(count)} - reached
        assert not missed, [shown.evaluate(f"document.querySelector(\"[data-number='{one}']\").outerHTML") for one in missed][
            :5
        ]


@BOTH_MODES
def test_the_arrow_keys_go_from_run_to_run(mode: str, browser: Any, homes: dict[str, str]) -> None:
    """A chart is one tab stop. The arrow keys move between its runs with a focus ring, and Enter opens the focused run."""
    with open_monitored_page(browser, homes[mode], reduced_motion="reduce") as one:
        shown = one.go(urls.scenario_page(HOSTILE_SCENARIO))
        stops = shown.locator(".plot a[tabindex='0']")
        assert stops.count() == 1
        stops.focus()
        seen = set()
        for _ in range(5):
            seen.add(shown.evaluate("document.activeElement.getAttribute('href')"))
            assert shown.evaluate(_FOCUSED)[1]
            shown.keyboard.press("ArrowLeft")
        assert len(seen) == 5
        with shown.expect_navigation():
            shown.keyboard.press("Enter")
        assert "/run/" in shown.url


def test_focused_cell_is_not_hidden_by_name_column(browser: Any, homes: dict[str, str]) -> None:
    """Tabbing backwards through a scrolled row keeps the focused cell visible."""
    with open_monitored_page(browser, homes["file"], size=PHONE) as one:
        shown = one.go(urls.GRID)
        shown.locator("tbody tr").first.locator("td a").last.focus()
        for _ in range(11):
            shown.keyboard.press("Shift+Tab")
            _, _, seen, text = shown.evaluate(_FOCUSED)
            assert seen, text


@BOTH_MODES
def test_the_skip_link_leads_past_the_header(mode: str, browser: Any, homes: dict[str, str]) -> None:
    """The skip link is the first tab stop, is visible when focused, and leads to the content."""
    with open_monitored_page(browser, homes[mode]) as one:
        shown = one.go(urls.GRID)
        shown.keyboard.press("Tab")
        assert shown.evaluate("document.activeElement.className") == "skip"
        assert shown.evaluate(_FOCUSED)[1:3] == [True, True]
        shown.keyboard.press("Enter")
        assert shown.evaluate("document.activeElement.id") == "main"


@BOTH_MODES
def test_grid_can_be_filtered_and_opened_by_keyboard(mode: str, browser: Any, homes: dict[str, str]) -> None:
    """A slash focuses the filter, only rows with all terms remain, and Enter on a cell opens its result."""
    with open_monitored_page(browser, homes[mode]) as one:
        shown = one.go(urls.GRID)
        rows = shown.locator("tbody tr:visible")
        assert rows.count() == SCENARIOS
        shown.keyboard.press("/")
        shown.keyboard.type("HOSTILE fail")
        assert rows.count() == 1
        assert shown.locator("[data-count]").inner_text() == f"1 of {SCENARIOS} scenarios"
        shown.keyboard.press("Enter")
        assert rows.count() == 1
        shown.locator("tbody tr:visible td a").first.focus()
        shown.keyboard.press("Enter")
        shown.wait_for_url(f"**/invocation/*#scenario-{HOSTILE_SCENARIO}")
        assert HOSTILE_SCENARIO in shown.locator(":target").inner_text() or shown.locator(":target").count() == 1


@BOTH_MODES
def test_details_open_by_enter(mode: str, world: BrowserTestSite, browser: Any, homes: dict[str, str]) -> None:
    """Enter expands a collapsed run to show its findings, and collapses it again."""
    with open_monitored_page(browser, homes[mode]) as one:
        shown = one.go(resolve_page_path("invocation", world))
        folded = shown.locator("details.run-line:not([open])").first
        text = folded.locator("summary").inner_text()
        folded.locator("summary").focus()
        shown.keyboard.press("Enter")
        opened = shown.locator("details.run-line[open]", has_text=text.split("\n")[0]).first
        assert opened.locator(".findings").first.is_visible()
        assert shown.evaluate("document.activeElement.parentElement.open") is True
        shown.keyboard.press("Enter")
        assert shown.evaluate("document.activeElement.parentElement.open") is False


@BOTH_MODES
def test_pages_are_readable_without_javascript(mode: str, exported: Path, browser: Any, homes: dict[str, str]) -> None:
    """Without JavaScript, the controls that need it are hidden and all content is still there."""
    with open_monitored_page(browser, homes[mode], java_script_enabled=False) as one:
        shown = one.go(urls.GRID)
        assert shown.locator("tbody tr:visible").count() == SCENARIOS
        assert not shown.locator("input[type=search]").is_visible()
        for path in sorted(file.relative_to(exported).as_posix() for file in exported.glob("*.html")):
            shown = one.go(path)
            assert len(shown.locator("main").inner_text()) > 80, path
            assert not shown.locator("button[data-zone]").is_visible()


@BOTH_MODES
def test_what_if_form_shows_verdict(mode: str, world: BrowserTestSite, browser: Any, homes: dict[str, str]) -> None:
    """The page shows an immediate estimate from the stored interval, and a server then evaluates the run again."""
    with open_monitored_page(browser, homes[mode]) as one:
        shown = one.go(resolve_page_path("run", world))
        limit_input = shown.locator("[data-what-if] input").first
        preview = shown.locator("[data-said]").first
        assert preview.inner_text() == "would fail"
        limit_input.fill("-1")
        assert preview.inner_text() == ""
        limit_input.fill("2")
        assert preview.inner_text() == "would pass if the run was observed for at least 2 s"
        assert preview.get_attribute("class") == "word inconclusive"
        if mode == "server":
            for limit, verdict in (("2", "pass"), ("60", "inconclusive")):
                limit_input.fill(limit)
                limit_input.press("Tab")
                shown.get_by_text(f"objective verdict: {verdict}").wait_for()
        limit_input.fill("")
        assert preview.inner_text() == ""


def test_the_live_page_follows_a_run(world: BrowserTestSite, browser: Any, homes: dict[str, str]) -> None:
    """New journal lines appear on the page, and a finished run is no longer shown as in progress."""
    journal = world.runs / "now/runs/leader-killed/001/journal.jsonl"
    begun = journal.read_bytes()
    with open_monitored_page(browser, homes["server"]) as one:
        shown = one.go(urls.LIVE)
        lines = shown.locator("[data-lines] li")
        lines.first.wait_for()
        before = lines.count()
        assert shown.locator("#live-state").inner_text() == "live"
        assert "<script>" in shown.locator("[data-title], h2").first.inner_text()
        whole = world.whole_journal().splitlines(keepends=True)
        try:
            journal.write_bytes(begun + b"".join(whole[len(begun.splitlines()) :]))
            lines.nth(before).wait_for()
            shown.locator("#live-none").wait_for()
        finally:
            journal.write_bytes(begun)


@pytest.mark.sample(1)
@pytest.mark.parametrize("page", [urls.GRID, urls.GATE, "invocation", "run"])
def test_print_layout_shows_only_content(page: str, world: BrowserTestSite, browser: Any, homes: dict[str, str]) -> None:
    """The print layout has no navigation or forms, nothing is cut off or collapsed, and it renders as a PDF."""
    with open_monitored_page(browser, homes["file"]) as one:
        shown = one.go(resolve_page_path(page, world))
        shown.emulate_media(media="print")
        shown.evaluate("dispatchEvent(new Event('beforeprint'))")
        assert shown.locator("h1").first.is_visible() or page == "run"
        assert shown.locator("nav:visible, form:visible, button:visible, .skip:visible").count() == 0
        assert shown.locator("details:not([open])").count() == 0
        cut = "[...document.querySelectorAll('.scroll')].filter((one) => getComputedStyle(one).overflowX !== 'visible').length"
        assert shown.evaluate(cut) == 0
        assert shown.evaluate("getComputedStyle(document.body).backgroundColor") == "rgb(255, 255, 255)"
        assert shown.pdf().startswith(b"%PDF-")


@pytest.mark.sample(2)
@pytest.mark.parametrize("page", [urls.READINESS, urls.GRID, "run"])
@pytest.mark.parametrize("scheme", ["light", "dark"])
def test_forced_colours_and_reduced_motion_are_supported(
    scheme: str, page: str, world: BrowserTestSite, browser: Any, homes: dict[str, str], axe: str
) -> None:
    """With forced colours, symbols and the current page marker stay visible. With reduced motion, nothing is animated."""
    options = {"color_scheme": scheme, "forced_colors": "active", "reduced_motion": "reduce"}
    with open_monitored_page(browser, homes["file"], **options) as one:
        shown = one.go(resolve_page_path(page, world))
        assert one.inaccessible(axe) == []
        assert shown.evaluate("document.getAnimations().length") == 0
        assert shown.evaluate("getComputedStyle(document.documentElement).scrollBehavior") == "auto"
        sign = shown.locator("main svg.sign").first
        fill, ground = sign.evaluate("(one) => [getComputedStyle(one).color, getComputedStyle(document.body).backgroundColor]")
        assert fill != ground
        if page != "run":
            width = shown.locator("nav [aria-current]").evaluate("(one) => getComputedStyle(one).borderBottomWidth")
            assert width == "4px"


@BOTH_MODES
def test_times_are_utc_and_can_be_local(mode: str, world: BrowserTestSite, browser: Any, homes: dict[str, str]) -> None:
    """Times are labelled as UTC, and a button toggles them to local time with the UTC offset."""
    with open_monitored_page(browser, homes[mode], timezone_id="Asia/Kolkata") as one:
        shown = one.go(resolve_page_path("invocation", world))
        before = shown.locator("body").inner_text()
        assert "2026-11-25 02:00 UTC" in before
        button = shown.locator("[data-zone]")
        button.press("Enter")
        local_text = shown.locator("body").inner_text()
        assert "2026-11-25 07:30 +05:30" in local_text
        assert not re.search(r"\d\d:\d\d UTC", local_text)
        assert re.search("Asia/(Kolkata|Calcutta)", shown.locator("footer").inner_text())
        button.press("Enter")
        assert shown.locator("body").inner_text() == before
        shown = one.go(urls.GATE)
        assert "2026-11-25 02:00Z" in shown.locator("main").inner_text()
        shown.locator("[data-zone]").press("Enter")
        assert not re.search(r"\d\d:\d\d(Z| UTC)", shown.locator("body").inner_text())


RUN_WITHOUT_EVIDENCE = "NIGHT03longname1"
"""The id of a run whose evidence is not available."""
PAGES = (
    *PAGES,
    urls.scenario_page("hostile-title"),
    urls.scenario_page("long-name"),
    "invocation",
    "run",
    urls.run_page(RUN_WITHOUT_EVIDENCE),
)

ABSENT_PAGES = {("file", urls.LIVE), ("server", urls.BY_VERSION), ("file", urls.BY_VERSION)}
"""Pages that do not exist: an export has no live page, and the readiness page is already by version."""


@pytest.mark.sample(6)
@pytest.mark.parametrize("page", [*PAGES, urls.LIVE])
@pytest.mark.parametrize("mode", ["server", "file"])
def test_every_page_renders_cleanly_in_a_browser(
    mode: str, page: str, world: BrowserTestSite, browser: Any, homes: dict[str, str], axe: str
) -> None:
    """No page has errors, external requests, horizontal scrolling or axe-core violations."""
    path = resolve_page_path(page, world)
    if world.site(served=mode == "server").page(path) is None:
        assert (mode, page) in ABSENT_PAGES
        return
    with open_monitored_page(browser, homes[mode], size=LAPTOP) as one:
        shown = one.go(path)
        assert shown.locator("main").inner_text().strip()
        for scheme, axe_at in (("light", PHONE), ("dark", LAPTOP)):
            shown.emulate_media(color_scheme=scheme)
            for size in (LAPTOP, WALL, SMALL_PHONE, PHONE) if scheme == "light" else (WALL, LAPTOP):
                shown.set_viewport_size(size)
                assert one.too_wide() == [], (size, scheme)
            shown.set_viewport_size(axe_at)
            assert one.inaccessible(axe) == [], (axe_at, scheme)
