"""Tests that losing, emptying or restoring the history index does not remove a failure."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest
from command_lines import command
from gate_repository import AT, POLICY, TOO_STRICT, begun, check, put

from meshkit_chaos.campaign.result_loader import read_results
from meshkit_chaos.gate import stale_index_check


def test_nothing_goes_on_until_it_is_rebuilt(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Imports and checks fail until the index is rebuilt, because a new index would not contain the build's failure."""
    begun(tmp_path, monkeypatch)
    put("failed", TOO_STRICT)
    Path("chaos-history/index.sqlite").unlink()
    for ended in (command("history", "import", "results/failed"), command("gate", "check", *AT)):
        assert (ended.code, "history rebuild" in ended.err) == (2, True)
    assert command("history", "rebuild").code == 0
    assert command("gate", "check", *AT).code == 1


INDEX = Path("chaos-history/index.sqlite")


@pytest.fixture
def backup(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a copy of the index from when build c1 had only passed."""
    begun(tmp_path, monkeypatch)
    put("passed")
    return shutil.copy(INDEX, tmp_path / "backup")


@pytest.mark.parametrize("emptied", [False, True])
def test_a_failure_that_the_index_lacks_closes_the_gate(backup: Path, emptied: bool) -> None:
    """A failure that is in the artifacts but not in the index closes the gate, although the index has a pass of the build."""
    put("failed", TOO_STRICT)
    INDEX.write_bytes(b"" if emptied else backup.read_bytes())
    assert command("history", "import", "results/passed").code == 0
    ended = check()
    assert ended.code == 2
    assert "the history index is missing a result of this build (leader-killed: fail" in ended.out
    assert command("history", "rebuild").code == 0
    assert check().code == 1


def test_what_other_writers_have_under_way_holds_no_release_up(backup: Path, monkeypatch: pytest.MonkeyPatch, golden) -> None:
    """A few unindexed bundles may be imports in progress and do not block, but more than the limit do."""
    put("another", TOO_STRICT, commit="c2")
    put("again")
    shutil.copy(backup, INDEX)
    ended = check()
    assert ended.code == 0
    assert ended.out == golden
    monkeypatch.setattr(stale_index_check, "MAX_UNINDEXED_BUNDLES", 1)
    assert check().code == 2


def test_a_pass_that_was_set_aside_does_not_come_back_with_a_backup(backup: Path) -> None:
    """Restoring an old index does not revive an invalidated pass, because invalidations are stored with the artifacts too."""
    run = read_results(Path("results/passed")).verdict.runs[0].run
    assert command("history", "invalidate", run, "--reason", "wrong build").code == 0
    shutil.copy(backup, INDEX)
    assert check().code == 2


def test_a_bundle_that_cannot_be_read_may_be_a_failure(backup: Path) -> None:
    """An unreadable bundle could hold a failure, so the gate stays closed and names the file."""
    put("failed", TOO_STRICT)
    shutil.copy(backup, INDEX)
    bundle = max(Path("chaos-history/artifacts/runs").rglob("*.tar.gz"))
    bundle.write_bytes(bundle.read_bytes()[:100])
    ended = check()
    assert (ended.code, bundle.name in ended.out) == (2, True)


def test_of_two_states_of_an_invocation_only_the_later_can_be_missing(backup: Path) -> None:
    """Results can be imported during a run, so only a bundle that is newer than the indexed one counts as missing."""
    put("failed", TOO_STRICT, commit="c2")
    shutil.copy(backup, INDEX)
    log = shutil.copytree("results/failed", Path("results/early")) / "invocation.jsonl"
    log.write_bytes(b"".join(log.read_bytes().splitlines(keepends=True)[:-1]))
    assert command("history", "import", "results/early").code == 0
    assert "the history index is missing 1 of the files" in check().out
    assert command("history", "import", "results/failed").code == 0
    assert "the index lacks" not in check().out


def test_another_builds_failure_is_missed_where_nights_are_counted(backup: Path) -> None:
    """If the policy limits failed nights, another build's unindexed failure blocks, because it could exceed the limit."""
    put("another", TOO_STRICT, commit="c2")
    shutil.copy(backup, INDEX)
    Path("chaos-gate.yaml").write_text(POLICY.replace("]}", "], failures: {at_most: 0, nights: 5}}"), encoding="utf-8")
    assert check().code == 2


def test_a_restored_history_pushes_the_failure_too(backup: Path) -> None:
    """``history push`` includes a failure that the restored index lacks, so that a pull does not get only the pass."""
    put("failed", TOO_STRICT)
    shutil.copy(backup, INDEX)
    assert command("history", "push", "remote").code == 0
    assert command("history", "pull", "remote", "--history", "other").code == 0
    assert check("--history", "other").code == 1


@pytest.mark.usefixtures("backup")
def test_a_pass_without_its_record_is_not_held_to_the_protected_branch() -> None:
    """With ``--policy-ref``, a pass whose record is missing does not count, because the run may have raised its own limit."""
    assert check("--policy-ref", "main").code == 0
    ended = check("--policy-ref", "main", "--artifacts", "mistyped")
    assert (ended.code, "--artifacts" in ended.out) == (2, True)
