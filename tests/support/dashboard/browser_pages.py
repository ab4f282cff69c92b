"""The paths of the pages that the browser tests visit."""

from typing import TYPE_CHECKING

from meshkit_chaos.dashboard import urls

if TYPE_CHECKING:
    from tests.support.dashboard.browser_test_site import BrowserTestSite


def resolve_page_path(page: str, world: BrowserTestSite) -> str:
    """Return a page's path. ``run`` and ``invocation`` stand for the newest one with evidence."""
    newest = world.sources.reader.newest(1)[0].invocation
    if page == "invocation":
        return urls.invocation_page(newest)
    if page == "run":
        found = world.sources.reader.invocation(newest)
        assert found is not None
        return urls.run_page(next(one for one in found[1] if one.scenario == "too-strict").runs[0].run)
    return page
