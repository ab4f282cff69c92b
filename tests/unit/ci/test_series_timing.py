"""The runs with which a CI job continues a scenario's series of passes."""

from pathlib import Path

import pytest

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.ci.jobs.series import OpenSeries, Place, plan_series
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.results import read_results
from tests.support.run.in_process_cli import write_scenario_files
from tests.support.run.virtual_runs import SECOND, invoke, scenario_file_text, scenario_text


@pytest.mark.parametrize(
    ("spread", "failed_at_s", "is_repeated"), [("", 1, True), ("", 9, True), ("spread: 3s", 1, True), ("spread: 3s", 9, False)]
)
def test_a_series_starts_at_the_offset_that_failed(tmp_path, monkeypatch, spread, failed_at_s, is_repeated):
    """That holds beyond the series' window too, unless the scenario's own ``spread`` excludes the offset."""
    monkeypatch.chdir(tmp_path)
    text = scenario_file_text(scenario_text(more=spread))
    write_scenario_files(Path(), text)
    results = read_results(invoke(Path("out"), text).out)
    series = OpenSeries(
        scenario="leader-killed", file="", place=Place(), runs=5, window=3 * SECOND, first_offset=failed_at_s * SECOND
    )
    timings = plan_series(series, results, deadline=SystemClock().monotonic_ns() + 3600 * SECOND, retries=0)
    assert [timing.offset for timing in timings] == [Duration(failed_at_s * SECOND)] * is_repeated + [None]
