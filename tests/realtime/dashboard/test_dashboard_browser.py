"""Checks every page in a real browser, served and exported, at several sizes and in both colour schemes."""

from typing import TYPE_CHECKING, Any

import pytest

from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.router import PAGES
from tests.support.dashboard.browser import LAPTOP, PHONE, SMALL_PHONE, WALL, open_monitored_page

if TYPE_CHECKING:
    from tests.support.dashboard.browser_test_site import BrowserTestSite
from tests.support.dashboard.dashboard_browser_setup import resolve_page_path

pytestmark = pytest.mark.timeout(180)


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
