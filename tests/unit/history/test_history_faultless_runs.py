"""Tests of how the history records runs that inject no fault."""

from pathlib import Path

from meshkit_chaos.history.index.overview import DatabaseOverview
from meshkit_chaos.history.maintenance.verification import verify_history
from meshkit_chaos.history.views.cells import summarise_as_cell
from tests.support.history.history_builder import all_results, evidence_of, make_variant, open_test_history, write_results_dir
from tests.support.run.virtual_runs import scenario_file_text, scenario_text

NO_FAULTS = scenario_file_text(scenario_text(steps="[{wait: 3s}]", objectives="[{stay: one-leader, during: hold}]"))


def test_index_marks_runs_without_faults_as_watched(tmp_path: Path, golden) -> None:
    """A run without faults is marked as watched in both the database and the Python summary, and its sentence gives the
    duration.
    """
    with open_test_history(tmp_path / "h") as history:
        for number, evidence in enumerate((evidence_of(), evidence_of(NO_FAULTS))):
            history.add(write_results_dir(make_variant(evidence, number), tmp_path / f"out-{number}"))
        faultless, faulted = all_results(history)
        assert (faultless.watched, faulted.watched) == (True, False)
        assert faultless.sentence == golden
        cells = DatabaseOverview(history.database).cells([one.invocation for one in (faultless, faulted)])
        assert sorted(map(summarise_as_cell, (faultless, faulted)), key=repr) == sorted(cells, key=repr)
        assert verify_history(history).problems == ()
