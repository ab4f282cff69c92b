"""Tests that ``verify`` finds altered, lost or forged data, and that ``rebuild`` recreates the index from bundles and marks."""

import re
import shutil
from collections.abc import Callable, Mapping
from pathlib import Path

import pytest
import sqlalchemy as sa
from msgspec import structs

from meshkit_chaos.base.clock import ManualClock
from meshkit_chaos.history.files.inventory import StoredFiles
from meshkit_chaos.history.files.marks import is_mark
from meshkit_chaos.history.files.records import encode_record
from meshkit_chaos.history.index import tables as t
from meshkit_chaos.history.maintenance.verification import rebuild_index, verify_history
from meshkit_chaos.history.store import History
from meshkit_chaos.history.stores.folder import FolderStore
from meshkit_chaos.report.files import render_reports
from meshkit_chaos.report.verdict_json import encode_verdict
from meshkit_chaos.verdict.results import Results
from tests.support.history.history_builder import (
    START,
    all_results,
    evidence_of,
    make_variant,
    open_test_history,
    prune_history,
    simulate_crash,
    write_results_dir,
)
from tests.support.paths import SUPPORT


def fake_reports(results: Results) -> dict[str, bytes]:
    return {"verdict.json": b"{}" + results.started.invocation.encode()}


def fill_history(history: History, folder: Path) -> None:
    """Add three invocations with one report each. One is updated after a crash, and one has an invalidated run."""
    whole = evidence_of()
    for number, state in enumerate((simulate_crash(whole), whole, make_variant(whole, 1), make_variant(whole, 2))):
        history.add(write_results_dir(state, folder / f"out-{number}"), documents=fake_reports)
    history.mark(all_results(history)[0].runs[0].run, counts=False, reason="bad lab", by="jo")


def tamper_with_index(history: History, statement: sa.Update | sa.Delete) -> None:
    with history.database.writing() as connection:
        connection.execute(statement)


def test_intact_history_verifies(tmp_path: Path) -> None:
    """Marks, reports and earlier states of an invocation are not reported as problems."""
    with open_test_history(tmp_path / "h") as history:
        fill_history(history, tmp_path)
        checked = verify_history(history)
        assert (checked.invocations, checked.marks, checked.documents, checked.problems) == (3, 1, 3, ())


def test_tampered_index_is_detected_and_rebuilt(tmp_path: Path) -> None:
    """A verdict, time, subject or run that was changed in the database is detected by re-evaluation and fixed by a rebuild."""
    changes = (
        sa.update(t.results).values(verdict="fail"),
        sa.update(t.objectives).values(hi=1),
        sa.update(t.invocations).values(subject='{"version":"2"}'),
        sa.delete(t.runs),
    )
    for number, change in enumerate(changes):
        with open_test_history(tmp_path / f"h-{number}") as history:
            history.add(write_results_dir(evidence_of(), tmp_path / f"out-{number}"))
            tamper_with_index(history, change)
            assert len(verify_history(history).problems) == 1, change
            assert rebuild_index(history).problems == ()
            assert verify_history(history).problems == (), change


def test_history_of_the_first_release_verifies(tmp_path: Path) -> None:
    """A history that the first release wrote still verifies, because later additions to plans do not change their digests."""
    shutil.unpack_archive(SUPPORT / "history/first-release.tar.gz", tmp_path)
    with open_test_history(tmp_path / "chaos-history") as history:
        checked = verify_history(history)
        assert (checked.invocations, checked.documents, checked.problems) == (1, 4, ())
        tamper_with_index(history, sa.update(t.runs).values(plan_digest="of another version"))
        assert "`history rebuild`" in verify_history(history).problems[0][1]
        assert rebuild_index(history).problems == ()
        assert verify_history(history).problems == ()


def test_reworded_sentences_are_no_problem(tmp_path: Path) -> None:
    """Stored sentences may differ from today's, because another version can word the same result differently."""
    with open_test_history(tmp_path / "h") as history:
        fill_history(history, tmp_path)
        for table in (t.invocations, t.results, t.objectives):
            tamper_with_index(history, sa.update(table).values(sentence="as an older version put it"))
        assert (verify_history(history).problems, verify_history(history).changed) == ((), ())


@pytest.mark.parametrize("with_verdict_file", [False, True])
def test_changed_verdict_is_damage_only_if_its_file_disagrees(tmp_path, with_verdict_file) -> None:
    """A consistent result that evaluates differently now is reported as changed, and `rebuild` updates it."""
    with open_test_history(tmp_path / "h") as history:
        out = write_results_dir(evidence_of(), tmp_path / "out")
        history.add(out, documents=render_reports if with_verdict_file else fake_reports)
        for table in (t.invocations, t.results, t.runs, t.objectives):
            tamper_with_index(history, sa.update(table).values(verdict="inconclusive"))
        checked = verify_history(history)
        assert (len(checked.problems), len(checked.changed)) == ((1, 0) if with_verdict_file else (0, 1))
        rebuild_index(history)
        assert (verify_history(history).problems, verify_history(history).changed) == ((), ())


def test_verdict_of_an_older_version_is_reported_as_changed(tmp_path: Path) -> None:
    """If the index and verdict.json agree and only today's evaluation differs, the result is changed, not damaged."""

    def older_documents(results: Results) -> dict[str, bytes]:
        return {"verdict.json": re.sub(rb'"verdict": "\w+"', b'"verdict": "inconclusive"', encode_verdict(results.verdict))}

    with open_test_history(tmp_path / "h") as history:
        history.add(write_results_dir(evidence_of(), tmp_path / "out"), documents=older_documents)
        for table in (t.invocations, t.results, t.runs, t.objectives):
            tamper_with_index(history, sa.update(table).values(verdict="inconclusive"))
        checked = verify_history(history)
        assert (checked.problems, len(checked.changed)) == ((), 1)


def test_lost_and_altered_files_are_found(tmp_path: Path) -> None:
    """Verification reports a missing bundle, and an altered bundle, mark and report."""
    with open_test_history(tmp_path / "h") as history:
        fill_history(history, tmp_path)
        files = {name: tmp_path / "h" / "artifacts" / name for name in history.store.names()}
        bundles = sorted(history.bundles().values())
        files[bundles[0]].unlink()
        files[bundles[1]].write_bytes(b"x")
        mark = next(name for name in files if is_mark(name))
        files[mark].write_bytes(files[mark].read_bytes().replace(b"bad", b"odd"))
        document = next(name for name in files if name.startswith("sha256/"))
        files[document].write_bytes(b"{}")
        problems = dict(verify_history(history).problems)
        assert {bundles[0], bundles[1], mark} <= problems.keys()
        assert document in problems


def test_index_is_rebuilt_from_the_artifacts_alone(tmp_path: Path) -> None:
    """After the index is deleted, a rebuild restores the same results and marks from the stored files."""
    with open_test_history(tmp_path / "h") as history:
        fill_history(history, tmp_path)
        before = all_results(history)
    for path in (tmp_path / "h").glob("index.sqlite*"):
        path.unlink()
    with open_test_history(tmp_path / "h") as history:
        assert all_results(history) == ()
        assert len(verify_history(history).problems) == 4 + 1, "every bundle and the mark"
        assert rebuild_index(history).problems == ()
        assert all_results(history) == before


def test_rebuild_drops_no_evidence(tmp_path: Path) -> None:
    """An invocation whose bundle is missing stays in the index unchanged, and the rebuild reports it."""
    with open_test_history(tmp_path / "h") as history:
        fill_history(history, tmp_path)
        before = all_results(history)
        history.store.change({max(history.bundles().values()): None})
        rebuilt = rebuild_index(history)
        assert all_results(history) == before
        assert [name for name, _ in rebuilt.problems] == [max(history.bundles().values())]


class _StoreWithConcurrentPrune(FolderStore):
    """A store that runs another process's prune between a writer's upload and its transaction."""

    def __init__(self, folder: Path, sweep: Callable[[], object]) -> None:
        super().__init__(folder)
        self._sweep: Callable[[], object] | None = sweep

    def add(self, files: Mapping[str, bytes]) -> int:
        added = super().add(files)
        sweep, self._sweep = self._sweep, None
        if sweep is not None:
            sweep()
        return added


def test_concurrent_prune_does_not_delete_a_writers_files(tmp_path: Path) -> None:
    """An invocation that is imported while a prune runs has all its files afterwards."""
    clock = ManualClock(wall_ns=START + 400 * 86_400 * 10**9)
    with open_test_history(tmp_path / "h", clock=clock) as history, open_test_history(tmp_path / "h", clock=clock) as other:
        fill_history(history, tmp_path)
        prune_history(history)
        out = write_results_dir(make_variant(evidence_of(), 399 * 86_400), tmp_path / "new")
        store = _StoreWithConcurrentPrune(tmp_path / "h" / "artifacts", lambda: prune_history(other, "365d"))
        assert History(history.database, store, clock).add(out, documents=fake_reports).status == "new"
        assert verify_history(history).problems == ()


def test_record_is_checked_against_its_bundle(tmp_path: Path) -> None:
    """A record with other facts than its bundle is a problem, and a rebuild writes it again."""
    with open_test_history(tmp_path / "h") as history:
        added = history.add(write_results_dir(evidence_of(), tmp_path / "out"))
        record = StoredFiles.list_results(history.store).read_record(added.bundle)
        forged = structs.replace(record, invocation=structs.replace(record.invocation, subject={"version": "2"}))
        history.store.change({record.name: encode_record(forged)})
        assert [name for name, _ in verify_history(history).problems] == [added.bundle]
        assert rebuild_index(history).problems == verify_history(history).problems == ()
