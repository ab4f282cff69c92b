"""Tests that importing results is idempotent and order-independent, accepts updates, and rejects contradictions."""

from __future__ import annotations

import itertools
import shutil
from pathlib import Path

import pytest
from history_builder import JOURNAL, LOG, TWO, Evidence, crashed, everything, evidence_of, opened, variant, written

from meshkit_chaos.campaign.result_loader import read_results
from meshkit_chaos.errors import HistoryProblem, JournalDamaged
from meshkit_chaos.history.data_model import ResultQuery
from meshkit_chaos.history.result_conversion import to_history_values


def test_what_was_taken_in_is_what_the_results_say(tmp_path: Path) -> None:
    """Every value that is derived from the results is read back from the tables unchanged."""
    out = written(evidence_of(TWO), tmp_path / "out")
    invocation, scenarios = to_history_values(read_results(out))
    with opened(tmp_path / "history") as history:
        assert history.add(out).status == "new"
        assert history.invocation(invocation.invocation) == (invocation, scenarios)
        assert history.invocations() == (invocation,)
        assert history.results(ResultQuery()) == scenarios


def test_twice_is_once(tmp_path: Path) -> None:
    """A second import changes nothing in the index or the artifact store."""
    out = written(evidence_of(), tmp_path / "out")
    with opened(tmp_path / "history") as history:
        history.add(out)
        before, names = everything(history), history.store.names()
        assert history.add(out).status == "known"
        assert (everything(history), history.store.names()) == (before, names)


def test_order_does_not_matter(tmp_path: Path) -> None:
    """The index ends up the same, whatever order invocations and their states arrive in."""
    whole = evidence_of()
    states = [crashed(whole), whole, variant(whole, 5), variant(whole, 9)]
    outs = [written(state, tmp_path / f"out-{number}") for number, state in enumerate(states)]
    said = []
    for number, order in enumerate([*itertools.permutations(outs)][::3]):
        with opened(tmp_path / f"history-{number}") as history:
            for out in order:
                history.add(out)
            said.append(everything(history))
    assert all(results == said[0] for results in said)
    assert [one.verdict for one in said[0]] == ["pass"] * 3


def test_a_run_that_grew_replaces_what_it_was(tmp_path: Path) -> None:
    """A crashed run is not a pass. Its completed state replaces it, and a late copy of the older state changes nothing."""
    whole = evidence_of()
    before, after = written(crashed(whole), tmp_path / "before"), written(whole, tmp_path / "after")
    with opened(tmp_path / "history") as history:
        history.add(before)
        assert [one.verdict for one in everything(history)] != ["pass"]
        assert everything(history)[0].runs[0].outcome == "crashed"
        assert history.add(after).status == "grew"
        assert history.add(before).status == "older"
        assert [(one.verdict, one.runs[0].outcome) for one in everything(history)] == [("pass", "completed")]


@pytest.mark.parametrize("altered", [JOURNAL, LOG, "samples"])
def test_what_contradicts_is_refused(tmp_path: Path, altered: str) -> None:
    """Evidence that does not continue the stored invocation is rejected with the file's name, and nothing is stored."""
    whole = evidence_of()
    name = next(name for name in whole if altered in name)
    changed: Evidence = {**whole, name: whole[name].replace(b"1", b"2", 1) if name.endswith("jsonl") else b"other"}
    with opened(tmp_path / "history") as history:
        history.add(written(whole, tmp_path / "out"))
        before, names = everything(history), history.store.names()
        with pytest.raises(HistoryProblem, match=f"differs from the copy that is already in the history: changed: {name}"):
            history.add(written(changed, tmp_path / "changed"))
        assert (everything(history), history.store.names()) == (before, names)


def test_a_run_belongs_to_one_invocation(tmp_path: Path) -> None:
    """A directory that contains runs of another invocation is rejected."""
    whole = evidence_of()
    told = whole[LOG].partition(b'"invocation":"')[2][:26]
    mixed = {**whole, LOG: whole[LOG].replace(told, b"01KDVDNA00AAAAAAAAAAAAAAAA")}
    with opened(tmp_path / "history") as history:
        history.add(written(whole, tmp_path / "out"))
        with pytest.raises(HistoryProblem, match="already belongs to the invocation"):
            history.add(written(mixed, tmp_path / "mixed"))
        assert len(history.invocations()) == 1


def test_an_announced_run_without_a_record_is_kept_as_missing(tmp_path: Path) -> None:
    """An announced run that left no record is stored as inconclusive."""
    out = written(evidence_of(TWO), tmp_path / "out")
    shutil.rmtree(out / "runs" / "leader-killed")
    with opened(tmp_path / "history") as history:
        history.add(out)
        (missing,) = history.results(ResultQuery(scenarios=("leader-killed",)))
        assert (missing.verdict, missing.runs, missing.tags) == ("inconclusive", (), ("smoke",))


def test_a_folder_without_an_invocation_is_refused(tmp_path: Path) -> None:
    """Trap 21: a missing or empty results directory is an error, and is never imported as an empty result."""
    with opened(tmp_path / "history") as history:
        for name in ("none", "empty"):
            (tmp_path / "empty").mkdir(exist_ok=True)
            with pytest.raises(JournalDamaged, match=LOG):
                history.add(tmp_path / name)
        assert history.invocations() == ()


def test_links_in_results_are_not_followed(tmp_path: Path) -> None:
    """Trap 28: a journal that is a symlink is not imported, so its run counts as missing."""
    out = written(evidence_of(), tmp_path / "out")
    journal = out / JOURNAL
    journal.rename(tmp_path / "elsewhere")
    journal.symlink_to(tmp_path / "elsewhere")
    with opened(tmp_path / "history") as history:
        added = history.add(out)
        assert [one.verdict for one in everything(history)] == ["inconclusive"]
        assert JOURNAL.encode() not in history.store.read(added.bundle)


def test_a_record_that_a_secret_leaked_into_is_not_copied(tmp_path: Path) -> None:
    """Trap 19: evidence that contains a secret is rejected, and none of its files reach the artifact store."""
    whole = evidence_of()
    lines = whole[JOURNAL].splitlines(keepends=True)
    leaked = b'{"seq":%d,"t":9,"event":{"kind":"secret.leaked","secret":"TOKEN","file":"samples/x"}}\n' % len(lines)
    with opened(tmp_path / "history") as history:
        with pytest.raises(HistoryProblem, match="the secret TOKEN leaked"):
            history.add(written({**whole, JOURNAL: whole[JOURNAL] + leaked}, tmp_path / "out"))
        assert not history.store.names()


def test_marks_leave_the_baselines_and_come_back(tmp_path: Path, golden) -> None:
    """An invalidated run is returned only on request, with its reason, and counts again once the mark is undone."""
    with opened(tmp_path / "history") as history:
        history.add(written(evidence_of(), tmp_path / "out"))
        run = everything(history)[0].runs[0].run
        history.mark(run, counts=False, reason="the lab lost a disk", by="jo")
        assert history.results(ResultQuery()) == ()
        assert everything(history)[0].runs[0].invalidated == golden
        assert not everything(history)[0].counts
        history.clock.advance_to(10**9)  # type: ignore[attr-defined]  # the test history has a ManualClock
        history.mark(run, counts=True, reason="the disk was another lab's", by="jo")
        assert len(history.results(ResultQuery())) == 1


def test_a_mark_survives_that_its_run_grows(tmp_path: Path) -> None:
    """A run stays invalidated when a later state of it is imported."""
    whole = evidence_of()
    with opened(tmp_path / "history") as history:
        history.add(written(crashed(whole), tmp_path / "before"))
        run = everything(history)[0].runs[0].run
        history.mark(run, counts=False, reason="power cut", by="jo")
        history.add(written(whole, tmp_path / "after"))
        assert everything(history)[0].runs[0].invalidated == "power cut"
