"""Tests of how the history records runs that inject no fault."""

from __future__ import annotations

from pathlib import Path

from history_builder import everything, evidence_of, opened, variant, written
from virtual_runs import document, scenario_text

from meshkit_chaos.history.integrity_check import verify_history
from meshkit_chaos.history.result_summaries import summarise_as_cell
from meshkit_chaos.history.summary_reader import DatabaseOverview

QUIET = document(scenario_text(steps="[{wait: 3s}]", objectives="[{stay: one-leader, during: hold}]"))


def test_the_index_tells_what_was_only_watched(tmp_path: Path, golden) -> None:
    """A run without faults is marked as watched in both the database and the Python summary, and its sentence gives the
    duration.
    """
    with opened(tmp_path / "h") as history:
        for number, evidence in enumerate((evidence_of(), evidence_of(QUIET))):
            history.add(written(variant(evidence, number), tmp_path / f"out-{number}"))
        quiet, struck = everything(history)
        assert (quiet.watched, struck.watched) == (True, False)
        assert quiet.sentence == golden
        cells = DatabaseOverview(history.database).cells([one.invocation for one in (quiet, struck)])
        assert {summarise_as_cell(one) for one in (quiet, struck)} == set(cells)
        assert verify_history(history).problems == ()
