"""Tests that injection offsets are stored, summarised across nightly runs, and grouped by injection window."""

from pathlib import Path

from msgspec import structs

from meshkit_chaos.history.index.overview import DatabaseOverview
from meshkit_chaos.history.maintenance.verification import rebuild_index, verify_history
from meshkit_chaos.history.views.cells import summarise_as_cell
from meshkit_chaos.history.views.injection_windows import (
    FIXED_OFFSET,
    describe_offsets,
    distinct_windows,
    filter_by_window,
    injection_window,
)
from tests.support.history.history_builder import (
    SPREAD,
    all_results,
    evidence_of,
    make_variant,
    open_test_history,
    write_results_dir,
)

SECOND = 10**9


def test_index_stores_injection_offsets(tmp_path: Path) -> None:
    """The index stores each run's offset and window.

    Without those rows, runs look like runs without a window until a rebuild.
    """
    with open_test_history(tmp_path / "h") as history:
        for number, evidence in enumerate((evidence_of(), evidence_of(SPREAD))):
            history.add(write_results_dir(make_variant(evidence, number), tmp_path / f"out-{number}"))
        spread, plain = all_results(history)
        assert [(run.moment, run.spread) for run in plain.runs] == [(None, None)]
        assert [run.spread for run in spread.runs] == [10 * SECOND] * 3
        assert len({run.moment for run in spread.runs}) == 3
        cells = DatabaseOverview(history.database).cells([one.invocation for one in (spread, plain)])
        assert sorted(map(summarise_as_cell, (spread, plain)), key=repr) == sorted(cells, key=repr)
        assert {one.window for one in cells} == {0, 10 * SECOND}
        with history.database.writing() as connection:
            connection.exec_driver_sql("DELETE FROM strikes")
        assert {injection_window(run) for one in all_results(history) for run in one.runs} == {0}
        assert verify_history(history).problems == ()
        rebuild_index(history)
        assert all_results(history) == (spread, plain)


def test_offsets_are_summarised_across_nights(tmp_path: Path, golden) -> None:
    """The summary covers the offsets in the newest run's window, and is empty if that run has no window."""
    with open_test_history(tmp_path / "h") as history:
        history.add(write_results_dir(make_variant(evidence_of(), 0), tmp_path / "plain"))
        assert describe_offsets(all_results(history)) == ""
        for number in (1, 2):
            history.add(write_results_dir(make_variant(evidence_of(SPREAD), number), tmp_path / f"out-{number}"))
        results = all_results(history)
    assert distinct_windows(results) == (0, 10 * SECOND)
    assert [one.at for one in filter_by_window(results, 0)] == [results[-1].at]
    summary = describe_offsets(results)
    assert summary == golden
    assert describe_offsets(results[2:]) == ""
    assert describe_offsets([structs.replace(one, runs=()) for one in results]) == ""


def test_runs_at_a_fixed_offset_form_their_own_group(tmp_path: Path, golden) -> None:
    """Runs at a chosen offset are stored, but neither summarised nor compared. Both readers agree, also for mixed results."""
    with open_test_history(tmp_path / "h") as history:
        for number, kept in enumerate((0, 1, 3)):
            history.add(write_results_dir(make_variant(evidence_of(SPREAD), number), tmp_path / f"out-{number}"))
            held = all_results(history)[0]
            with history.database.writing() as connection:
                for run in held.runs[kept:]:
                    connection.exec_driver_sql("UPDATE strikes SET spread = NULL WHERE run = ?", (run.run,))
        results = all_results(history)
        assert [distinct_windows([one]) for one in results] == [(10 * SECOND,), (FIXED_OFFSET, 10 * SECOND), (FIXED_OFFSET,)]
        cells = DatabaseOverview(history.database).cells([one.invocation for one in results])
        assert sorted(map(summarise_as_cell, results), key=repr) == sorted(cells, key=repr)
        assert {one.window for one in cells} == {FIXED_OFFSET, 10 * SECOND}
        assert describe_offsets(results[::-1]) == golden
