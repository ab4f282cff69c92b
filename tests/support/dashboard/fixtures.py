"""Fixtures for the dashboard tests: histories, a browser and the site that it visits.

The gate tests provide the builders for in-memory histories, and the history tests those for histories on disk.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest

from meshkit_chaos.dashboard.export import export_site as export
from tests.support.history.history_builder import open_test_history
from tests.support.history.postgres_server import create_database

if TYPE_CHECKING:
    from tests.support.dashboard.browser_test_site import BrowserTestSite


@pytest.fixture(params=["sqlite", "postgres"])
def location(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[str]:
    """The location of an empty history, in SQLite or PostgreSQL."""
    if request.param == "postgres":
        with create_database() as url:
            yield url
    else:
        with open_test_history(tmp_path / "history"):
            pass
        yield str(tmp_path / "history")


@pytest.fixture(scope="module")
def browser(world: BrowserTestSite) -> Iterator[Any]:
    """A Chromium browser. It starts after ``world``, whose runs need an event loop that cannot run alongside Playwright's."""
    del world
    from tests.support.dashboard.browser import launch_chromium  # noqa: PLC0415  # only browser tests need it

    with launch_chromium() as one:
        yield one


@pytest.fixture(scope="module")
def axe(tmp_path_factory: pytest.TempPathFactory) -> str:
    from tests.support.dashboard.browser import download_axe_core  # noqa: PLC0415  # only browser tests need it

    return download_axe_core(tmp_path_factory.mktemp("axe"))


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[BrowserTestSite]:
    from tests.support.dashboard.browser_test_site import open_browser_test_site  # noqa: PLC0415  # only browser tests need it

    with open_browser_test_site(tmp_path_factory.mktemp("world")) as made:
        yield made


@pytest.fixture(scope="module")
def exported(world: BrowserTestSite, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory of the exported site."""
    folder = tmp_path_factory.mktemp("export") / "site"
    export(world.site(served=False), folder, progress=lambda count: None)
    return folder


@pytest.fixture(scope="module")
def homes(world: BrowserTestSite, exported: Path) -> Iterator[dict[str, str]]:
    """The base URLs of the served site and of the exported files."""
    from tests.support.dashboard.dashboard_server import serve_components  # noqa: PLC0415  # skips if the server's packages are missing

    with serve_components(world.served()) as client:
        yield {"server": f"http://127.0.0.1:{client.port}", "file": exported.as_uri()}
