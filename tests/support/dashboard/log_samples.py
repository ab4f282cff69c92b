"""Members' logs, for tests of the run page."""

import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path

from meshkit_chaos.dashboard.router import Site
from meshkit_chaos.history.store import History
from tests.support.dashboard.run_page import make_site, render_only_run_page
from tests.support.history.history_builder import evidence_of, open_test_history, write_results_dir
from tests.support.history.log_builder import write_results_with_logs


@contextmanager
def open_site_with_logs(
    folder: Path, files: Mapping[str, bytes] | None, *, served: bool = False
) -> Iterator[tuple[Site, History]]:
    """Yield the site and history of one run with these log files, or without logs if ``files`` is None."""
    with open_test_history(folder / "history") as history:
        out = (
            write_results_dir(evidence_of(), folder / "out")
            if files is None
            else write_results_with_logs(folder / "out", files)
        )
        history.add(out)
        yield make_site(history, served=served), history


def render_page_with_logs(folder: Path, files: Mapping[str, bytes] | None, *, served: bool = False) -> str:
    with open_site_with_logs(folder, files, served=served) as (made, history):
        return render_only_run_page(made, history)


def extract_log_times(page: str) -> list[float]:
    """Return the times of a page's log lines, in seconds after the first injection."""
    part = page.partition('id="logs"')[2]
    return [float(at) for at, mark in re.findall(r'<tr data-at="([-\d.]+)"( class="log-mark")?', part) if not mark]
