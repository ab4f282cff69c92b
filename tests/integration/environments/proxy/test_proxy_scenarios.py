"""Tests of lint, plans and simulated runs with proxies."""

import json
import re
from pathlib import Path

from meshkit_chaos.cli.app import run
from tests.support.environments.proxy.proxied_project import ENVIRONMENT, project

__all__ = ["project"]  # fixtures


def test_the_report_shows_the_requests_of_each_period(project) -> None:
    """The chart has the counts, and the overview has the objective's factor."""
    project(ENVIRONMENT.replace("kind: process", "kind: simulated"))
    run(["run", "--out", "out"])
    assert json.loads(Path("out/verdict.json").read_bytes())["runs"][0]["outcome"] == "completed"
    page = Path("out/report.html").read_text(encoding="utf-8")
    assert all(
        re.search(f"{when} the fault: [0-9]+ requests in [^(]+.100.0 a second", page) for when in ("before", "during", "after")
    )
    assert "1.00 times the baseline" in page
