"""The manual builds as a site in strict mode, and its search leads to the right pages."""

import subprocess
import sys
import threading
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import urlsplit

import pytest

from tests.support.dashboard.browser import launch_chromium
from tests.support.paths import ROOT

SEARCHES = {
    "SLO": "measure/measuring",
    "SLI": "measure/measuring",
    "experiment": "start/first-verdict",
    "retry": "experiments/scenarios",
    "timeout": "experiments/scenarios",
    "cgroup": "experiments/faults",
    "exit code": "reference/exit-codes",
    "flaky": "experiments/scenarios",
    "rollback": "experiments/scenarios",
}


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    pytest.importorskip("mkdocs")
    directory = tmp_path_factory.mktemp("site")
    command = [sys.executable, "-m", "mkdocs", "build", "--strict", "--site-dir", directory]
    built = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert built.returncode == 0, built.stderr
    return directory


@pytest.fixture(scope="module")
def address(site):
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=site)) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def test_the_site_includes_linked_pages_and_renders_marked_code_blocks(site):
    """A pack's README is part of the site, and no code fence is left as text."""
    assert (site / "project/src/meshkit_chaos/packs/etcd/index.html").is_file()
    assert [page for page in site.rglob("*.html") if "```" in page.read_text("utf-8").replace("<code>```", "")] == []


def test_common_search_terms_lead_to_the_right_page(address):
    """In a real browser, the page that explains a term is among the first three search results."""
    found = {}
    with launch_chromium() as browser:
        page = browser.new_page()
        page.goto(f"{address}/search.html?q=chaos")  # building the index takes seconds, so the page is loaded once
        links = page.locator("#mkdocs-search-results h3 a")
        links.first.wait_for(timeout=120_000)
        for term in SEARCHES:
            page.locator("#mkdocs-search-results").evaluate("results => results.replaceChildren()")
            page.locator("#mkdocs-search-query").fill(term)
            page.locator("#mkdocs-search-query").press("End")
            links.first.wait_for(timeout=120_000)
            found[term] = [urlsplit(links.nth(rank).evaluate("link => link.href")).path.strip("/") for rank in range(3)]
    assert {term: pages for term, pages in found.items() if SEARCHES[term] not in pages} == {}
