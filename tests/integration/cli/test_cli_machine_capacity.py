"""Tests that `plan` and `doctor` report how many members this machine can handle, before a run overloads it."""

from pathlib import Path

import pytest

from meshkit_chaos.environments.sampling.capacity import detect_capacity
from tests.support.run.in_process_cli import command, write_scenario_files
from tests.support.run.listening_lab import LISTENERS, kill_one_scenario


@pytest.mark.parametrize("more", [False, True])
def test_a_plan_says_whether_the_machine_is_large_enough(tmp_path: Path, *, more: bool) -> None:
    """Every plan for local processes shows the capacity, and warns about the consequences if it is exceeded."""
    members = detect_capacity().members + 1 if more else 3
    file = write_scenario_files(tmp_path, kill_one_scenario(), environment=LISTENERS.replace("count: 3", f"count: {members}"))
    planned = command("plan", "--file", file)
    assert planned.code == 0, planned
    assert "a machine like this one can handle about" in planned.out
    assert (f"{members} members, delays of this machine may be mistaken for failures of your system" in planned.out) == more


def test_doctor_reports_member_capacity(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """`doctor` reports the capacity without any YAML file."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path))
    assert "this machine can handle about" in command("doctor").out
