"""``recover`` on a mesh that others keep: with whatever is left of record, state and levers it undoes, or says what to do."""

from __future__ import annotations

import shutil
import threading
from pathlib import Path

import pytest
from command_lines import command
from file_mesh import FileMesh

from meshkit_chaos.clock import SystemClock
from meshkit_chaos.environments.persistent_registry import environment_folder
from meshkit_chaos.environments.state_directory import load_open_run, load_quarantine
from meshkit_chaos.journal.store import Journal

ALL = ["a", "b", "c"]


@pytest.fixture
def mesh(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FileMesh:
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    monkeypatch.setenv("MESHKIT_CHAOS_HISTORY", str(tmp_path / "history"))
    monkeypatch.delenv("MESHKIT_CHAOS_ALLOW_COMMANDS", raising=False)
    return FileMesh(tmp_path / "mesh")


def test_the_record_is_enough_where_the_state_is_gone(mesh: FileMesh, tmp_path: Path) -> None:
    """A fresh machine has the results only: the mesh is registered from them, where its commands are allowed, and undone."""
    mesh.crash()
    shutil.rmtree(tmp_path / "state")
    refused = command("recover", mesh.out)
    assert (refused.code, mesh.up) == (3, ["b", "c"])
    assert "--allow-commands" in refused.out
    assert "touch up-$0" in refused.out
    undone = command("recover", mesh.out, "--allow-commands")
    assert (undone.code, mesh.up) == (0, ALL), undone
    assert load_open_run(environment_folder("files")) is None


def test_a_mesh_that_was_registered_anew_is_looked_at(mesh: FileMesh, tmp_path: Path) -> None:
    """Somebody registered it again and knows of no run; the record does, and the member is still down."""
    mesh.crash()
    shutil.rmtree(tmp_path / "state")
    assert command("env", "up", mesh.document, "--allow-commands").code == 0
    assert command("recover", mesh.out).code == 0
    assert mesh.up == ALL


def test_a_document_that_lies_elsewhere_now_can_be_given(mesh: FileMesh, tmp_path: Path) -> None:
    """Another checkout, another folder: ``recover`` says what is missing, and with the document it works."""
    mesh.crash()
    shutil.rmtree(tmp_path / "state")
    moved = mesh.folder.rename(tmp_path / "elsewhere")
    refused = command("recover", moved / "results", "--allow-commands")
    assert refused.code == 3
    assert "--env" in refused.out
    undone = command("recover", moved / "results", "--env", moved / "env.yaml", "--allow-commands")
    assert undone.code == 0, undone
    assert (moved / "up-a").exists()


def test_the_lever_is_pulled_each_time_until_the_member_is_as_before(mesh: FileMesh) -> None:
    """It says 0 and does nothing: 3, and what is wrong; as soon as it works, the same command mends the mesh."""
    mesh.write(start="test -e works || exit 0; ")
    mesh.crash()
    for _ in range(2):
        told = command("recover", "files")
        assert (told.code, "a is down" in told.out) == (3, True), told
    (mesh.folder / "works").touch()
    assert command("recover", "files").code == 0
    assert (mesh.up, mesh.pulled) == (ALL, ["start a"])


def test_a_lever_s_last_words_are_told(mesh: FileMesh) -> None:
    """Whoever has to mend it by hand reads why it could not be done, now and in ``env status``."""
    mesh.write(start="echo connection refused >&2; exit 1; ")
    mesh.crash()
    assert "connection refused" in command("recover", "files").out
    why = load_quarantine(environment_folder("files"))
    assert why is not None
    assert any("connection refused" in line for line in why.differences)
    assert "connection refused" in command("env", "status").out


def test_a_member_that_is_up_and_not_ready_is_not_called_clean(mesh: FileMesh, golden) -> None:
    """It was deployed with another address: 3 until the document says so, too; then the same command ends with 0."""
    mesh.write(ready="ready")
    mesh.crash()
    told = command("recover", "files")
    assert told.code == 3
    assert told.out == golden
    assert command("recover", "files", "--accept").code == 3
    mesh.write(ready="up")
    assert command("recover", "files", "--env", mesh.document, "--allow-commands").code == 0


def test_a_run_s_leftovers_are_undone_without_its_record(mesh: FileMesh) -> None:
    """Its results are lost, and the environment is known to be open: whoever is down is started by the lever for that."""
    shutil.rmtree(mesh.crash())
    undone = command("recover", "files")
    assert (undone.code, mesh.up, mesh.pulled) == (0, ALL, ["start a"]), undone
    assert load_open_run(environment_folder("files")) is None


def test_a_mesh_is_recovered_by_its_document_alone(mesh: FileMesh, golden) -> None:
    """As a scheduled job does on a fresh machine: 0 where all run; who is down by nobody's run is only told."""
    assert command("recover", mesh.document, "--allow-commands").code == 0
    (mesh.folder / "up-b").unlink()
    told = command("recover", mesh.document, "--allow-commands")
    assert (told.code, "b is down" in told.out, mesh.pulled) == (3, True, []), told
    assert told.out == golden


def test_an_environment_that_ends_with_its_run_needs_no_recovery(mesh: FileMesh, tmp_path: Path, golden) -> None:
    """Its document names nothing that could be left: 0, and nothing is begun."""
    document = tmp_path / "lab.yaml"
    document.write_text("version: 1\nname: lab\nkind: simulated\nmembers: [a]\n")
    ended = command("recover", document)
    assert ended.code == 0
    assert ended.out == golden


def test_another_build_is_accepted_by_whoever_deployed_it(mesh: FileMesh, golden) -> None:
    """All are up, and run what they did not run before: 3, and how to say that it is right."""
    mesh.write(observe=", binary: {command: [echo, build-2]}")
    mesh.crash()
    told = command("recover", "files")
    assert (told.code, "--accept" in told.out) == (3, True)
    assert told.out == golden
    assert command("recover", "files", "--accept").code == 0
    assert load_quarantine(environment_folder("files")) is None


def test_it_waits_for_the_watchdog_that_undoes(mesh: FileMesh, tmp_path: Path, golden) -> None:
    """Also where the state is gone, by which the watchdog would hold the environment: it still writes the record."""
    run = mesh.crash()
    shutil.rmtree(tmp_path / "state")
    journal = Journal.take_over(run, SystemClock(), writer="watchdog", reason="the runner died")
    refused = command("recover", run, "--allow-commands")
    assert (refused.code, mesh.pulled) == (3, [])
    assert refused.out == golden
    threading.Timer(0.5, journal.close).start()
    undone = command("recover", run, "--allow-commands", "--wait", "60s")
    assert (undone.code, mesh.up) == (0, ALL), undone


def test_a_fault_that_another_machine_holds_is_left_alone(mesh: FileMesh, golden) -> None:
    """The mesh demands a lease, and a run somewhere else has it: nothing is pulled, and it is said who has it."""
    mesh.write(more="lease: staging")
    mesh.crash()
    assert command("history", "lease", "take", "staging", "--holder", "a run on host-b").code == 0
    told = command("recover", "files")
    assert (told.code, mesh.up, mesh.pulled) == (3, ["b", "c"], [])
    assert "host-b" in told.out
    (mesh.folder / "no-history").touch()
    nobody = command("recover", "files", "--history", mesh.folder / "no-history")
    assert (nobody.code, mesh.pulled) == (3, [])
    assert nobody.out == golden
    assert command("history", "lease", "release", "staging", "--token", "1").code == 0
    assert command("recover", "files").code == 0
    assert mesh.up == ALL
