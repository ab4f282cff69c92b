"""Tests for the members' data directory: it can always be removed after an interrupted creation or removal."""

from pathlib import Path

import pytest

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.environments.kinds.process.directory import create_data_folder, remove_data_folder


@pytest.mark.parametrize("marked", [False, True], ids=["before its mark", "before the mark was written"])
def test_partly_created_folder_is_removed(tmp_path: Path, marked: bool) -> None:
    """A directory whose creation was interrupted holds no data, so it is removed even without a valid marker."""
    data = tmp_path / "data"
    data.mkdir()
    if marked:
        (data / ".meshkit-chaos-marker").touch()
    assert remove_data_folder(data, "m") == ()
    assert not data.exists()


@pytest.mark.parametrize("text", [None, "", "n", "mm"])
def test_foreign_folder_is_left_untouched(tmp_path: Path, text: str | None, golden) -> None:
    """Only the marker proves ownership, not the directory's name. Creating a directory that already exists fails."""
    data = tmp_path / "data"
    data.mkdir()
    (data / "precious").write_text("mine")
    if text is not None:
        (data / ".meshkit-chaos-marker").write_text(text)
    (left,) = remove_data_folder(data, "m")
    assert left == golden
    assert (data / "precious").read_text() == "mine"
    with pytest.raises(CannotRun) as raised:
        create_data_folder(data, "m")
    assert str(raised.value) == golden


def test_symlinks_are_removed_but_not_followed(tmp_path: Path) -> None:
    """A symlink in the directory is removed and its target stays. A symlink in place of the directory is rejected."""
    data, other = tmp_path / "data", tmp_path / "other"
    create_data_folder(other, "m")
    create_data_folder(data, "m")
    (data / "link").symlink_to(other)
    assert remove_data_folder(data, "m") == ()
    data.symlink_to(other)
    assert remove_data_folder(data, "m") != ()
    assert [entry.name for entry in other.iterdir()] == [".meshkit-chaos-marker"]


def test_removing_a_missing_folder_succeeds(tmp_path: Path) -> None:
    """Removal is idempotent."""
    assert remove_data_folder(tmp_path / "data", "m") == ()
