"""Tests that losing, emptying or restoring the history index does not remove a failure."""

import shutil
from pathlib import Path

import pytest

from meshkit_chaos.gate.evidence import damage
from meshkit_chaos.verdict.results import read_results
from tests.support.gate.gate_commands import (
    SUBJECT_OPTIONS,
    TOO_STRICT,
    check_with_dashboard,
    import_standard_run,
    run_gate_check,
)
from tests.support.gate.git_repository import LEADER_POLICY, init_repository
from tests.support.run.in_process_cli import command


def test_lost_index_must_be_rebuilt_before_import_or_check(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Imports and checks fail until the index is rebuilt, because a new index would not contain the build's failure."""
    init_repository(tmp_path, monkeypatch)
    import_standard_run("failed", TOO_STRICT)
    Path("chaos-history/index.sqlite").unlink()
    for ended in (command("history", "import", "results/failed"), command("gate", "check", *SUBJECT_OPTIONS)):
        assert (ended.code, "history rebuild" in ended.err) == (2, True)
    assert command("history", "rebuild").code == 0
    assert command("gate", "check", *SUBJECT_OPTIONS).code == 1


INDEX = Path("chaos-history/index.sqlite")


@pytest.fixture
def backup(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a copy of the index from when build c1 had only passed."""
    init_repository(tmp_path, monkeypatch)
    import_standard_run("passed")
    return shutil.copy(INDEX, tmp_path / "backup")


@pytest.mark.parametrize("emptied", [False, True])
def test_a_failure_that_the_index_lacks_closes_the_gate(backup: Path, emptied: bool) -> None:
    """A failure that is in the artifacts but not in the index closes the gate, although the index has a pass of the build."""
    import_standard_run("failed", TOO_STRICT)
    INDEX.write_bytes(b"" if emptied else backup.read_bytes())
    assert command("history", "import", "results/passed").code == 0
    ended = check_with_dashboard()
    assert ended.code == 2
    assert "the history index is missing a result of this build (leader-killed: fail" in ended.out
    assert command("history", "rebuild").code == 0
    assert check_with_dashboard().code == 1


def test_few_unindexed_bundles_do_not_block_a_release(backup: Path, monkeypatch: pytest.MonkeyPatch, golden) -> None:
    """A few unindexed bundles may be imports in progress and do not block, but more than the limit do."""
    import_standard_run("another", TOO_STRICT, commit="c2")
    import_standard_run("again")
    shutil.copy(backup, INDEX)
    ended = run_gate_check()
    assert ended.code == 0
    assert ended.out == golden
    monkeypatch.setattr(damage, "MAX_UNINDEXED_BUNDLES", 1)
    assert run_gate_check().code == 2


def test_invalidated_pass_stays_invalid_after_a_restore(backup: Path) -> None:
    """Restoring an old index does not revive an invalidated pass, because invalidations are stored with the artifacts too."""
    run = read_results(Path("results/passed")).verdict.runs[0].run
    assert command("history", "invalidate", run, "--reason", "wrong build").code == 0
    shutil.copy(backup, INDEX)
    assert run_gate_check().code == 2


def test_unreadable_unindexed_bundle_closes_the_gate(backup: Path) -> None:
    """An unreadable bundle without a record could hold a failure, so the gate stays closed and names the file."""
    import_standard_run("failed", TOO_STRICT)
    shutil.copy(backup, INDEX)
    bundle = max(Path("chaos-history/artifacts/runs").rglob("*.tar.gz"))
    bundle.write_bytes(bundle.read_bytes()[:100])
    max(Path("chaos-history/artifacts/records").rglob("*.gz")).unlink()
    ended = run_gate_check()
    assert (ended.code, bundle.name in ended.out) == (2, True)


def test_only_a_later_state_of_an_invocation_counts_as_missing(backup: Path) -> None:
    """Results can be imported during a run, so only a bundle that is newer than the indexed one counts as missing."""
    import_standard_run("failed", TOO_STRICT, commit="c2")
    shutil.copy(backup, INDEX)
    log = shutil.copytree("results/failed", Path("results/early")) / "invocation.jsonl"
    log.write_bytes(b"".join(log.read_bytes().splitlines(keepends=True)[:-1]))
    assert command("history", "import", "results/early").code == 0
    assert "the history index is missing 1 of the files" in run_gate_check().out
    assert command("history", "import", "results/failed").code == 0
    assert "the history index is missing" not in run_gate_check().out


def test_unindexed_failure_of_another_build_blocks_if_nights_count(backup: Path) -> None:
    """If the policy limits failed nights, another build's unindexed failure blocks, because it could exceed the limit."""
    import_standard_run("another", TOO_STRICT, commit="c2")
    shutil.copy(backup, INDEX)
    Path("chaos-gate.yaml").write_text(LEADER_POLICY.replace("]}", "], failures: {at_most: 0, nights: 5}}"), encoding="utf-8")
    assert run_gate_check().code == 2


def test_a_restored_history_pushes_the_failure_too(backup: Path) -> None:
    """``history push`` includes a failure that the restored index lacks, so that a pull does not get only the pass."""
    import_standard_run("failed", TOO_STRICT)
    shutil.copy(backup, INDEX)
    assert command("history", "push", "remote").code == 0
    assert command("history", "pull", "remote", "--history", "other").code == 0
    assert run_gate_check("--history", "other").code == 1


@pytest.mark.usefixtures("backup")
def test_a_pass_without_its_record_is_not_held_to_the_protected_branch() -> None:
    """With ``--policy-ref``, a pass whose record is missing does not count, because the run may have raised its own limit."""
    assert check_with_dashboard("--policy-ref", "main").code == 0
    ended = check_with_dashboard("--policy-ref", "main", "--artifacts", "mistyped")
    assert (ended.code, "--artifacts" in ended.out) == (2, True)
