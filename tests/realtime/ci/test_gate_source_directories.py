"""Tests for the gate on a system whose members use two source directories, without a build step."""

from pathlib import Path

import pytest

from tests.support.ci.gate_commands import record
from tests.support.ci.source_directory_project import BUG, RUN, write_project


@pytest.mark.parametrize("broken", ["conf", pytest.param("app", marks=pytest.mark.nightly)])
def test_a_fix_in_either_directory_makes_a_new_build(team, gate, broken, capsys):
    """A pass in the fixed checkout does not count for the broken commit."""
    write_project(broken=broken)
    bad = team.push()
    write_project(broken="")
    fixed = team.push()
    assert record(RUN + bad) == 0
    assert "files or binaries of commit" in capsys.readouterr().err
    assert not gate(bad)["open"]
    team.git("checkout", "--quiet", bad)
    assert record(RUN + bad) == 1
    team.git("checkout", "--quiet", fixed)
    assert record(RUN + fixed) == 0
    decision = str(gate(fixed))
    assert ("the same system failed" in decision, "uncommitted" in decision) == (False, False)


def test_a_failure_follows_both_directories_to_another_commit(team, gate, tmp_path):
    """The newer commit changes only documentation, and passes by luck."""
    write_project(broken="")
    Path("conf/main.sh").write_text(f"test ! -e {tmp_path}/lucky && {BUG}")
    assert record(RUN + team.push()) == 1
    (tmp_path / "lucky").touch()
    Path("notes.md").write_text("More")
    assert record(RUN + team.push()) == 0
    assert "the same system failed" in str(gate())
