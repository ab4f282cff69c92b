"""Fixtures for the dashboard tests: histories, a browser and the site that it visits.

The gate tests provide the builders for in-memory histories, and the history tests those for histories on disk.
"""

import sys
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest
from history_builder import open_test_history
from postgres_server import run_postgres

from meshkit_chaos.dashboard.export import export_site as export

if TYPE_CHECKING:
    from browser_test_site import BrowserTestSite

HERE = Path(__file__).parent
for folder in HERE.glob("[a-z]*/"):
    sys.path.insert(0, str(folder))


@pytest.fixture(params=["sqlite", pytest.param("postgres", marks=pytest.mark.slow)])
def location(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[str]:
    """The location of an empty history, in SQLite or PostgreSQL."""
    if request.param == "postgres":
        with run_postgres() as url:
            yield url
    else:
        with open_test_history(tmp_path / "history"):
            pass
        yield str(tmp_path / "history")


@pytest.fixture(scope="module")
def browser(world: BrowserTestSite) -> Iterator[Any]:
    """A Chromium browser. It starts after ``world``, whose runs need an event loop that cannot run alongside Playwright's."""
    del world
    from browser import launch_chromium  # noqa: PLC0415  # importable only from this directory

    with launch_chromium() as one:
        yield one


@pytest.fixture(scope="module")
def axe(tmp_path_factory: pytest.TempPathFactory) -> str:
    from browser import download_axe_core  # noqa: PLC0415  # importable only from this directory

    return download_axe_core(tmp_path_factory.mktemp("axe"))


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[BrowserTestSite]:
    from browser_test_site import open_browser_test_site  # noqa: PLC0415  # importable only after sys.path is extended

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
    from dashboard_server import serve_components  # noqa: PLC0415  # skips if the server's packages are missing

    with serve_components(world.served()) as client:
        yield {"server": f"http://127.0.0.1:{client.port}", "file": exported.as_uri()}
