"""Tests for member logs on the run page: placement, selection, counts and the page size limit."""

import re
from pathlib import Path

from tests.support.dashboard.log_samples import extract_log_times, render_page_with_logs
from tests.support.dashboard.run_page import make_log_line

MAX_PAGE_BYTES = 300_000


def test_large_logs_are_reduced_to_important_lines(tmp_path: Path) -> None:
    """The page stays small, prefers errors and lines near the fault, and reports how many lines it shows."""
    noise = b"".join(
        make_log_line(1 + second / 1000, f"all is well, for the {second}th time, and nothing is to be done")
        for second in range(5000)
    )
    members = {f"node-{number}/node-{number}.log": noise for number in range(20)}
    page = render_page_with_logs(tmp_path, {**members, "last/last.log": noise + make_log_line(6, "the needle", "error")})
    assert len(page.encode()) < MAX_PAGE_BYTES, len(page.encode())
    assert "the needle" in page
    counts = re.search(r"(\d+) of (\d+) lines; errors", page)
    assert counts is not None
    assert len(extract_log_times(page)) == int(counts[1]) <= 2000
    assert int(counts[2]) > 5000
