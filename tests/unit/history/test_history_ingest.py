"""Tests that importing results is idempotent and order-independent, accepts updates, and rejects contradictions."""

import shutil
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import HistoryProblem, JournalDamaged
from meshkit_chaos.history.importing.values import to_history_values
from meshkit_chaos.history.model import ResultQuery
from meshkit_chaos.verdict.results import read_results
from tests.support.history.history_builder import (
    JOURNAL,
    LOG,
    TWO_SCENARIOS,
    Evidence,
    all_results,
    evidence_of,
    open_test_history,
    simulate_crash,
    write_results_dir,
)


def test_imported_values_are_read_back_unchanged(tmp_path: Path) -> None:
    """Every value that is derived from the results is read back from the tables unchanged."""
    out = write_results_dir(evidence_of(TWO_SCENARIOS), tmp_path / "out")
    invocation, scenarios = to_history_values(read_results(out))
    with open_test_history(tmp_path / "history") as history:
        assert history.add(out).status == "new"
        assert history.invocation(invocation.invocation) == (invocation, scenarios)
        assert history.invocations() == (invocation,)
        assert history.results(ResultQuery()) == scenarios


def test_import_is_idempotent(tmp_path: Path) -> None:
    """A second import changes nothing in the index or the artifact store."""
    out = write_results_dir(evidence_of(), tmp_path / "out")
    with open_test_history(tmp_path / "history") as history:
        history.add(out)
        before, names = all_results(history), history.store.names()
        assert history.add(out).status == "known"
        assert (all_results(history), history.store.names()) == (before, names)


def test_completed_run_replaces_its_crashed_state(tmp_path: Path) -> None:
    """A crashed run is not a pass. Its completed state replaces it, and a late copy of the older state changes nothing."""
    whole = evidence_of()
    before, after = write_results_dir(simulate_crash(whole), tmp_path / "before"), write_results_dir(whole, tmp_path / "after")
    with open_test_history(tmp_path / "history") as history:
        history.add(before)
        assert [one.verdict for one in all_results(history)] != ["pass"]
        assert all_results(history)[0].runs[0].outcome == "crashed"
        assert history.add(after).status == "grew"
        assert history.add(before).status == "older"
        assert [(one.verdict, one.runs[0].outcome) for one in all_results(history)] == [("pass", "completed")]


@pytest.mark.parametrize("altered", [JOURNAL, LOG, "samples"])
def test_contradicting_evidence_is_a_problem(tmp_path: Path, altered: str) -> None:
    """Evidence that does not continue the stored invocation is reported with the file's name."""
    whole = evidence_of()
    name = next(name for name in whole if altered in name)
    changed: Evidence = {**whole, name: whole[name].replace(b"1", b"2", 1) if name.endswith("jsonl") else b"other"}
    with open_test_history(tmp_path / "history") as history:
        history.add(write_results_dir(whole, tmp_path / "out"))
        assert (
            name.rpartition("/")[2].removesuffix(".jsonl")
            in history.add(write_results_dir(changed, tmp_path / "changed")).problem
        )
        assert len(history.invocations()) == 1


def test_a_run_belongs_to_one_invocation(tmp_path: Path) -> None:
    """A directory that contains runs of another invocation is rejected."""
    whole = evidence_of()
    original_id = whole[LOG].partition(b'"invocation":"')[2][:26]
    mixed = {**whole, LOG: whole[LOG].replace(original_id, b"01KDVDNA00AAAAAAAAAAAAAAAA")}
    with open_test_history(tmp_path / "history") as history:
        history.add(write_results_dir(whole, tmp_path / "out"))
        with pytest.raises(HistoryProblem, match="already belongs to the invocation"):
            history.add(write_results_dir(mixed, tmp_path / "mixed"))
        assert len(history.invocations()) == 1


def test_an_announced_run_without_a_record_is_kept_as_missing(tmp_path: Path) -> None:
    """An announced run that left no record is stored as inconclusive."""
    out = write_results_dir(evidence_of(TWO_SCENARIOS), tmp_path / "out")
    shutil.rmtree(out / "runs" / "leader-killed")
    with open_test_history(tmp_path / "history") as history:
        history.add(out)
        (missing,) = history.results(ResultQuery(scenarios=("leader-killed",)))
        assert (missing.verdict, missing.runs, missing.tags) == ("inconclusive", (), ("smoke",))


def test_directory_without_an_invocation_is_rejected(tmp_path: Path) -> None:
    """Trap 21: a missing or empty results directory is an error, and is never imported as an empty result."""
    with open_test_history(tmp_path / "history") as history:
        for name in ("none", "empty"):
            (tmp_path / "empty").mkdir(exist_ok=True)
            with pytest.raises(JournalDamaged, match=LOG):
                history.add(tmp_path / name)
        assert history.invocations() == ()


def test_links_in_results_are_not_followed(tmp_path: Path) -> None:
    """Trap 28: a journal that is a symlink is not imported, so its run counts as missing."""
    out = write_results_dir(evidence_of(), tmp_path / "out")
    journal = out / JOURNAL
    journal.rename(tmp_path / "elsewhere")
    journal.symlink_to(tmp_path / "elsewhere")
    with open_test_history(tmp_path / "history") as history:
        added = history.add(out)
        assert [one.verdict for one in all_results(history)] == ["inconclusive"]
        assert JOURNAL.encode() not in history.store.read(added.bundle)


def test_record_with_a_leaked_secret_is_not_imported(tmp_path: Path) -> None:
    """Trap 19: evidence that contains a secret is rejected, and none of its files reach the artifact store."""
    whole = evidence_of()
    lines = whole[JOURNAL].splitlines(keepends=True)
    leaked = b'{"seq":%d,"t":9,"event":{"kind":"secret.leaked","secret":"TOKEN","file":"samples/x"}}\n' % len(lines)
    with open_test_history(tmp_path / "history") as history:
        with pytest.raises(HistoryProblem, match="the secret TOKEN leaked"):
            history.add(write_results_dir({**whole, JOURNAL: whole[JOURNAL] + leaked}, tmp_path / "out"))
        assert not history.store.names()


def test_invalidated_run_is_excluded_until_it_is_restored(tmp_path: Path, golden) -> None:
    """An invalidated run is returned only on request, with its reason, and counts again once the mark is undone."""
    with open_test_history(tmp_path / "history") as history:
        history.add(write_results_dir(evidence_of(), tmp_path / "out"))
        run = all_results(history)[0].runs[0].run
        history.mark(run, counts=False, reason="the lab lost a disk", by="jo")
        assert history.results(ResultQuery()) == ()
        assert all_results(history)[0].runs[0].invalidated == golden
        assert not all_results(history)[0].counts
        history.clock.advance_to(10**9)  # type: ignore[attr-defined]  # the test history has a ManualClock
        history.mark(run, counts=True, reason="the disk was another lab's", by="jo")
        assert len(history.results(ResultQuery())) == 1


def test_invalidation_survives_an_update_of_its_run(tmp_path: Path) -> None:
    """A run stays invalidated when a later state of it is imported."""
    whole = evidence_of()
    with open_test_history(tmp_path / "history") as history:
        history.add(write_results_dir(simulate_crash(whole), tmp_path / "before"))
        run = all_results(history)[0].runs[0].run
        history.mark(run, counts=False, reason="power cut", by="jo")
        history.add(write_results_dir(whole, tmp_path / "after"))
        assert all_results(history)[0].runs[0].invalidated == "power cut"
