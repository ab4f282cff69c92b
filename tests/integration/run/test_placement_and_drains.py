"""Targets by node, zone and label, and drains, on a simulated cluster that is given nodes."""

import pytest

from meshkit_chaos.environments.kinds.simulated.driver import SimulatedDriver
from tests.support.run.in_process_cli import command, write_scenario_files
from tests.support.run.placed_members import nodes, text
from tests.support.run.virtual_runs import (
    scenario_file_text,
    scenario_text,
)

__all__ = ["nodes"]  # fixtures


@pytest.mark.usefixtures("nodes")
def test_cordon_needs_the_flag(tmp_path):
    """``plan`` mentions the flag, and ``run`` starts nothing without it."""
    file, out = write_scenario_files(tmp_path, text("drain-node", "node: c")), tmp_path / "out"
    assert "--allow-cordon" in command("plan", "--file", file, "--format", "json").data["notes"][0]
    result = command("run", "--file", file, "--out", out)
    assert (result.code, "--allow-cordon" in result.err, out.exists()) == (2, True, False)
    command("run", "--file", file, "--out", out, "--allow-cordon")
    assert out.exists()


def test_plan_names_the_scenarios_of_each_reason(tmp_path, monkeypatch):
    """A shared reason appears once."""
    monkeypatch.setattr(SimulatedDriver, "find_unsupported_faults", lambda _, plan: ["no netem"] * (plan.scenario.id != "b"))
    file = write_scenario_files(tmp_path, scenario_file_text(*(scenario_text().replace("leader-killed", one) for one in "abc")))
    assert command("plan", "--file", file, "--format", "json").data["cannot_run"] == ["a, c: no netem"]
