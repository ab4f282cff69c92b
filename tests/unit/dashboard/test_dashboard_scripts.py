"""Tests that a page's content security policy allows its own style and script by digest."""

import base64
import hashlib
import re
from pathlib import Path

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.dashboard import urls
from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.dashboard.sources import DashboardSettings, DataSources
from meshkit_chaos.history.files.extraction import open_stored_results
from meshkit_chaos.history.index.overview import DatabaseOverview
from tests.support.history.history_builder import TWO_SCENARIOS, evidence_of, open_test_history, write_results_dir


def test_each_page_allows_its_own_script_by_its_digest(tmp_path: Path) -> None:
    """Each page's policy has the digests of its style and script.

    Only the run page carries the larger script for its charts.
    """
    with open_test_history(tmp_path / "history") as held:
        held.add(write_results_dir(evidence_of(TWO_SCENARIOS), tmp_path / "out"))
        made = Site(
            DataSources(
                reader=DatabaseOverview(held.database),
                settings=DashboardSettings(project="mesh"),
                clock=ManualClock(),
                evidence=lambda invocation: open_stored_results(held.database, held.store, invocation),
            )
        )
        run = DatabaseOverview(held.database).invocation(held.invocations()[0].invocation)
        assert run is not None
        drawn, grid = made.page(urls.run_page(run[1][0].runs[0].run)) or "", made.page(urls.GRID) or ""
    for page in (drawn, grid):
        policy = re.search(r'http-equiv="Content-Security-Policy" content="([^"]*)"', page)
        assert policy is not None
        for tag in ("style", "script"):
            texts = re.findall(rf"<{tag}>(.*?)</{tag}>", page, re.DOTALL)
            assert len(texts) == 1
            digest = base64.b64encode(hashlib.sha256(texts[0].encode()).digest()).decode()
            assert f"sha256-{digest}" in policy[1]
    assert len(extract_script(drawn)) > len(extract_script(grid)) + 5_000


def extract_script(page: str) -> str:
    return page.partition("<script>")[2].partition("</script>")[0]
