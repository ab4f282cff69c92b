"""Tests for ``init``: its files work immediately, and nothing is overwritten."""

import re
from pathlib import Path

import pytest

from tests.support.cli.empty_project import FILES, list_file_names, own_folder
from tests.support.run.in_process_cli import command

__all__ = ["own_folder"]  # fixtures


@pytest.mark.parametrize("taken", FILES[3:])
def test_nothing_is_overwritten(tmp_path: Path, taken: str) -> None:
    """If one file already exists, init names it and writes nothing."""
    (tmp_path / taken).write_text("mine", encoding="utf-8")
    ended = command("init", "--simulated")
    assert ended.code == 4
    assert taken in ended.err
    assert list_file_names(tmp_path) == [taken]
    assert (tmp_path / taken).read_text("utf-8") == "mine"


def test_all_conflicting_files_are_listed(tmp_path: Path) -> None:
    """A second init names every file that it would have written."""
    command("init", "--simulated")
    ended = command("init", "--simulated")
    assert ended.code == 4
    assert all(name in ended.err for name in FILES[3:])


def test_existing_readme_is_kept(tmp_path: Path) -> None:
    """An existing README is kept and is not a conflict, because repositories usually have one."""
    (tmp_path / "README.md").write_text("mine", encoding="utf-8")
    assert command("init", "--simulated").code == 0
    assert (tmp_path / "README.md").read_text("utf-8") == "mine"


def test_the_readme_has_three_lines(tmp_path: Path) -> None:
    """The README describes the generated files in three lines."""
    assert command("init", "--simulated").code == 0
    text = (tmp_path / "README.md").read_text("utf-8")
    assert text.count("\n") == 3
    assert "simulated-mesh.yaml" in text


def test_unusable_target_directory_is_rejected(tmp_path: Path) -> None:
    """A target that is a file, or is below a file, is a usage error."""
    (tmp_path / "file").write_text("", encoding="utf-8")
    assert command("init", "file").code == 4
    assert command("init", "file/below").code == 4


def test_init_as_json(tmp_path: Path) -> None:
    """The JSON output lists the written paths."""
    ended = command("init", "--simulated", "--format", "json")
    assert sorted(ended.data) == FILES


def test_an_existing_schema_is_kept() -> None:
    """A second ``init`` in a directory overwrites no schema, and adds the missing ones."""
    Path(".chaos-schemas").mkdir()
    Path(".chaos-schemas/scenarios.json").write_text("{}")
    assert command("init", "--simulated").code == 0
    assert (Path(".chaos-schemas/scenarios.json").read_text(), Path(".chaos-schemas/tests.json").exists()) == ("{}", True)


def test_mesh_option_without_name_lists_packs(tmp_path: Path) -> None:
    """``--mesh`` without a name lists the available packs and writes nothing."""
    listed = command("init", "--mesh")
    assert listed.code == 0
    assert re.search(r"^meshkit +\w", listed.out, re.MULTILINE)
    assert list_file_names(tmp_path) == []
    assert "meshkit" in [one["name"] for one in command("init", "--mesh", "--format", "json").data]


def test_unknown_pack_is_rejected_with_suggestions(tmp_path: Path, golden) -> None:
    """An unknown name exits with code 4, lists the packs and suggests the closest one."""
    ended = command("init", "--mesh", "meshkitt")
    assert ended.code == 4
    assert ended.err == golden
    assert "meshkit: " in ended.err
    assert list_file_names(tmp_path) == []
    assert command("init", "--mesh", "meshkit", "--simulated").code == 4


def test_a_pack_overwrites_nothing(tmp_path: Path) -> None:
    """If one file already exists, no file of the pack is written."""
    (tmp_path / "meshkit.yaml").write_text("mine", encoding="utf-8")
    ended = command("init", "--mesh", "meshkit")
    assert ended.code == 4
    assert "meshkit.yaml" in ended.err
    assert list_file_names(tmp_path) == ["meshkit.yaml"]


@pytest.mark.parametrize("name", ["chaos-gate.yaml", "chaos-project.yaml"])
@pytest.mark.parametrize("option", ["--simulated", "--mesh=etcd"])
def test_an_existing_policy_or_project_file_is_kept(tmp_path, name, option):
    """A team may write either before it runs `init`."""
    (tmp_path / name).write_text("mine")
    assert (command("init", option).code, (tmp_path / name).read_text()) == (0, "mine")
