"""Tests that `plan` and `doctor` report how many members this machine can handle, before a run overloads it."""

from __future__ import annotations

from pathlib import Path

import pytest
from command_lines import command, write_documents
from listening_lab import LISTENERS, one_killed

from meshkit_chaos.measure.machine_capacity import detect_capacity


@pytest.mark.parametrize("more", [False, True])
def test_a_plan_says_whether_the_machine_is_large_enough(tmp_path: Path, *, more: bool) -> None:
    """Every plan for local processes shows the capacity, and warns about the consequences if it is exceeded."""
    members = detect_capacity().members + 1 if more else 3
    file = write_documents(tmp_path, one_killed(), environment=LISTENERS.replace("count: 3", f"count: {members}"))
    told = command("plan", "--file", file)
    assert told.code == 0, told
    assert "a machine like this one can handle about" in told.out
    assert (f"{members} members, delays of this machine may be mistaken for failures of your system" in told.out) == more


def test_the_doctor_says_how_many_members(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """`doctor` reports the capacity without any YAML file."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path))
    assert "this machine can handle about" in command("doctor").out
