"""Tests that ``recover`` reverts a named action that a crashed run left active in an attached environment."""

import shutil
from pathlib import Path

import pytest

from tests.support.cli.file_mesh import FileMesh
from tests.support.run.in_process_cli import command

NAMED_ACTIONS_YAML = """
named_levers:
  drained:
    do: [touch, "drained-${{member.name}}"]
    undo: [sh, -c, '{undo}rm -f drained-$0', "${{member.name}}"]
    check: {{command: [test, -e, "drained-${{member.name}}"]}}
    within: 1s
"""


@pytest.fixture
def mesh(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> FileMesh:
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    monkeypatch.setenv("MESHKIT_CHAOS_HISTORY", str(tmp_path / "history"))
    monkeypatch.delenv("MESHKIT_CHAOS_ALLOW_COMMANDS", raising=False)
    mesh = FileMesh(tmp_path / "mesh")
    mesh.write(more=NAMED_ACTIONS_YAML.format(undo=""))
    return mesh


def test_action_is_reverted_from_record_alone(mesh: FileMesh, tmp_path: Path) -> None:
    """A fresh machine reverts the action from the record, once commands are allowed."""
    mesh.crash("drained")
    shutil.rmtree(tmp_path / "state")
    rejected = command("recover", mesh.out)
    assert rejected.code == 3
    assert "--allow-commands" in rejected.out
    assert (mesh.folder / "drained-a").exists()
    undone = command("recover", mesh.out, "--allow-commands")
    assert undone.code == 0, undone
    assert not (mesh.folder / "drained-a").exists()


def test_action_that_cannot_be_reverted_stays_dirty(mesh: FileMesh, golden) -> None:
    """Recover exits with code 3 and names the action until its undo command works."""
    mesh.write(more=NAMED_ACTIONS_YAML.format(undo="test -e works || exit 0; "))
    mesh.crash("drained")
    for _ in range(2):
        recovery = command("recover", "files")
        assert recovery.code == 3
        assert recovery.out == golden
    (mesh.folder / "works").touch()
    assert command("recover", "files").code == 0
    assert not (mesh.folder / "drained-a").exists()


def test_actions_require_allow_commands(mesh: FileMesh) -> None:
    """Without permission, the rejection lists every command of the action, including its undo and its check."""
    rejected = command("env", "up", mesh.document)
    assert rejected.code != 0
    for what in ("action drained, do", "action drained, undo", "action drained, check"):
        assert what in rejected.out + rejected.err
