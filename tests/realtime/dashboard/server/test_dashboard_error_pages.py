"""Tests for error responses: HTML pages for browsers, plain text for terminals and JSON for the API."""

import re
from collections.abc import Iterator
from typing import Any

import pytest

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.base.errors import HistoryProblem
from meshkit_chaos.dashboard.live_sources import LiveSources
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources, GateFiles
from tests.support.dashboard.dashboard_server import Client, serve_components
from tests.support.gate.gate_builders import NOW, make_history, make_policy, make_result

HOSTILE = "<script>alert(1)</script>"
BROWSER_HEADERS = {"Accept": "text/html,application/xhtml+xml,*/*;q=0.8"}


def raise_unreadable_overrides() -> Any:
    """Raise the error for an unreadable overrides file whose name contains markup."""
    raise HistoryProblem(f"{HOSTILE}.yaml:2:1: not YAML", hint="mend it")


@pytest.fixture(scope="module")
def client() -> Iterator[Client]:
    """A client of a server that cannot compute readiness, because its overrides are unreadable."""
    from meshkit_chaos.dashboard.server.app import ServerComponents  # noqa: PLC0415  # needs the packages that dashboard_server checks for

    clock, files = ManualClock(wall_ns=NOW), GateFiles(overrides=raise_unreadable_overrides)
    settings = DashboardSettings(project="mesh", policy=make_policy())
    sources = DataSources(reader=make_history(make_result("pass")), settings=settings, clock=clock, gate_files=files)
    live = LiveSources(lambda: sources, tuple)
    with serve_components(ServerComponents(sources=live)) as one:
        yield one


@pytest.mark.parametrize(("path", "up"), [("/nothing.html", ""), ("/run/NO.html", "../"), ("/a/b/c", "../../"), ("/a%2Fb", "")])
def test_not_found_page_links_to_other_pages(client: Client, path: str, up: str) -> None:
    """The 404 page is a dashboard page whose links work from any path depth."""
    answer = client.get(path, headers=BROWSER_HEADERS)
    assert answer.status == 404
    assert f'href="{up}grid.html"' in answer.text
    assert "Page not found" in answer.text
    assert "frame-ancestors" in answer.headers["content-security-policy"]


def test_unavailable_page_explains_the_fix(client: Client) -> None:
    """The response has status 503, shows the escaped reason and hint, and shows no pass."""
    answer = client.get("/", headers=BROWSER_HEADERS)
    assert answer.status == 503
    assert "not YAML" in answer.text
    assert "mend it" in answer.text
    assert HOSTILE not in answer.text
    main = answer.text.partition("<main")[2].partition("</main>")[0]
    assert "sign-pass" not in main
    assert client.get("/deliveries.html", headers=BROWSER_HEADERS).status == 200


def test_non_browser_client_gets_plain_text_error(client: Client, golden) -> None:
    """A terminal client gets the problem and the hint as plain text."""
    answer = client.get("/")
    assert answer.status == 503
    assert answer.text == golden
    assert answer.headers["content-type"].startswith("text/plain")
    assert answer.headers["x-content-type-options"] == "nosniff"


def test_api_errors_are_always_json(client: Client) -> None:
    """The API returns errors as JSON, whatever the Accept header says."""
    answer = client.get("/api/v1/nothing", headers=BROWSER_HEADERS)
    assert answer.status == 404
    assert re.match(r'\{"error":"page not found', answer.text)
