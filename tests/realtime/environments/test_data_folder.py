"""Tests for the members' data directory: it can always be removed after an interrupted creation or removal."""

import subprocess
import sys
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.environments.kinds.process.directory import create_data_folder, remove_data_folder

KILLED_WHILE_REMOVING = """
import os, signal, sys
from pathlib import Path
from meshkit_chaos.environments.kinds.process.directory import create_data_folder, remove_data_folder

def kill_me_at(number):
    seen = 0
    def hook(event, arguments):
        nonlocal seen
        if event in ("os.remove", "os.rmdir"):
            if seen == number:
                os.kill(os.getpid(), signal.SIGKILL)
            seen += 1
    sys.addaudithook(hook)

number, killed = 0, True
while killed:
    data = Path(sys.argv[1]) / str(number)
    create_data_folder(data, "m")
    for member in ("node-1", "node-2"):
        (data / member).mkdir()
        (data / member / "log").write_text("a line")
    child = os.fork()
    if child == 0:
        kill_me_at(number)
        remove_data_folder(data, "m")
        os._exit(0)
    killed = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == -signal.SIGKILL
    assert killed is data.exists(), number
    print(number, remove_data_folder(data, "m"), data.exists())
    number += 1
"""


def test_interrupted_removal_is_finished_by_the_next(tmp_path: Path) -> None:
    """At whichever step a removal is killed, the next removal still recognises the directory and deletes it."""
    words = [sys.executable, "-P", "-c", KILLED_WHILE_REMOVING, str(tmp_path)]
    done = subprocess.run(words, capture_output=True, text=True, timeout=300, check=False)
    assert done.returncode == 0, done.stderr
    lines = done.stdout.splitlines()
    assert len(lines) == 7, "two files, their two folders, the mark, the folder itself; and once unharmed"
    assert lines == [f"{number} () False" for number in range(len(lines))]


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
