"""Tests for a shared environment that requires a lease, which also carries its dirty state to other machines."""

from pathlib import Path

import pytest

from meshkit_chaos.run.targets.lease import hold_lease
from meshkit_chaos.slo import Duration
from tests.support.cli.file_mesh import FileMesh
from tests.support.run.in_process_cli import CommandOutcome, command

ALL_MEMBERS = ["a", "b", "c"]


@pytest.fixture
def mesh(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FileMesh:
    """The system as the first machine sees it. Both machines share the history."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "machine-1"))
    monkeypatch.setenv("MESHKIT_CHAOS_HISTORY", str(tmp_path / "history"))
    monkeypatch.setenv("MESHKIT_CHAOS_ALLOW_COMMANDS", "1")
    made = FileMesh(tmp_path / "mesh")
    made.write(more="lease: staging")
    return made


def run_scenarios(mesh: FileMesh, name: str, *more: str) -> CommandOutcome:
    return command("run", "--file", mesh.folder / "scenarios.yaml", "--out", mesh.folder / name, *more)


def test_required_lease_is_taken_without_option(mesh: FileMesh) -> None:
    """A run is rejected while the lease is held, even without --lease. Naming a different lease is a usage error."""
    assert command("history", "lease", "take", "staging", "--holder", "jo").code == 0
    rejected = run_scenarios(mesh, "out")
    assert (rejected.code, "held by jo" in rejected.err) == (2, True), rejected
    assert "only jobs that use the same history will wait for this run" in rejected.err
    assert run_scenarios(mesh, "out", "--lease", "another").code == 4
    assert not (mesh.folder / "out").exists()


def test_dirty_mark_stays_until_recovery_succeeds(mesh: FileMesh, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """On a machine that has only the environment file, the dirty mark makes `recover` run the actions until they work."""
    broken = "test -e works || { echo connection refused >&2; exit 1; }; "
    mesh.write(start=broken, more="lease: staging")
    (mesh.folder / "up-a").unlink()
    with hold_lease(str(tmp_path / "history"), "staging", wait=Duration(0)) as lease:
        lease.dirty = "a is down"
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "machine-2"))
    for _ in range(2):
        recovery = command("recover", mesh.document)
        assert (recovery.code, "connection refused" in recovery.out) == (3, True), recovery
        assert "a is down" in command("history", "lease", "list").out
    (mesh.folder / "works").touch()
    assert command("recover", mesh.document).code == 0
    assert (mesh.up, command("history", "lease", "list").out) == (ALL_MEMBERS, "")


def test_other_machine_sees_dirty_environment(mesh: FileMesh, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The shared history marks a dirty environment, so runs on every machine exit with code 3 until it is recovered."""
    mesh.write(start="test -e works || { echo connection refused >&2; exit 1; }; ", more="lease: staging")
    assert run_scenarios(mesh, "first").code == 3
    assert "a is down" in command("history", "lease", "list").out
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "machine-2"))
    rejected = run_scenarios(mesh, "second")
    assert (rejected.code, "a is down" in rejected.err, "recover" in rejected.err) == (3, True, True), rejected
    (mesh.folder / "works").touch()
    undone = command("recover", mesh.folder / "first")
    assert (undone.code, mesh.up) == (0, ALL_MEMBERS), undone
    assert run_scenarios(mesh, "third").code in {0, 1, 2}
    assert command("history", "lease", "list").out == ""
