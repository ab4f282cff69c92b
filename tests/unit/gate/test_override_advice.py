"""Tests that the suggested overrides release a slow build under each combination of policy options."""

from pathlib import Path

import pytest

from tests.support.ci.gate_commands import NIGHT
from tests.support.gate.sample_project import edit_file
from tests.support.paths import ROOT


@pytest.fixture(autouse=True)
def starter(repo):
    repo.start_from_starter()


@pytest.fixture(autouse=True)
def lenient_objective(starter):
    """Only converge-one-leader fails in a slow build."""
    edit_file("chaos-scenarios.yaml", "converge: writes, within: 5s", "converge: writes, within: 9s")


@pytest.mark.parametrize("limit", ["", "failures: {at_most: 0, nights: 10}"])
@pytest.mark.parametrize(("required", "opens"), [("converge-writes", True), ("converge-one-leader", False)])
def test_earlier_nights_count_only_for_required_objectives(repo, limit, required, opens):
    """An earlier build missed one of two objectives."""
    edit_file("chaos-gate.yaml", '["*"]', f'["*"]\n    objectives: [{required}]\n    {limit}')
    edit_file("simulated-mesh.yaml", "1500ms", "5600ms")
    repo.commit()
    assert repo.record(NIGHT) == 1
    edit_file("simulated-mesh.yaml", "5600ms", "1500ms")
    repo.commit()
    assert (repo.record(NIGHT), repo.decide()["open"]) == (0, opens)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("within: 5s", "within: 7s"),
        ("converge: one-leader, within: 5s", "converge: one-leader, within: 5s, informational: true"),
    ],
)
@pytest.mark.parametrize("policy", ["runs: 2", "fresh: 1ms"])
def test_every_rerun_uses_a_limit_that_was_relaxed_since_the_build(repo, old, new, policy):
    """The build's own limit would fail it for good."""
    edit_file("simulated-mesh.yaml", "1500ms", "5600ms")
    build = repo.commit()
    edit_file("chaos-scenarios.yaml", old, new)
    edit_file("chaos-gate.yaml", '["*"]', f'["*"]\n    {policy}')
    repo.commit()
    assert repo.record(f"meshkit-chaos run --subject=commit={build} --subject=branch=main") == 0
    commands = [command for item in repo.decide(build)["items"] for command in item["commands"]]
    assert commands
    assert all(f"--build {build}" in command for command in commands)


@pytest.mark.parametrize("further_commit", [False, True])
def test_the_advice_never_names_a_simulation_that_the_policy_rejects(repo, further_commit):
    """The suggested run uses the real environment that the scenario file names."""
    Path("etcd.yaml").write_text((ROOT / "examples/etcd/etcd-5.yaml").read_text())
    edit_file("chaos-scenarios.yaml", "simulated-mesh.yaml", "etcd.yaml")
    edit_file("chaos-gate.yaml", "simulated: accepted", "simulated: refused")
    repo.commit()
    assert repo.record(f"{NIGHT} --env=simulated-mesh.yaml") == 0
    if further_commit:
        edit_file("simulated-mesh.yaml", "1500ms", "5600ms")
        repo.commit()
    (command,) = repo.decide()["items"][0]["commands"]
    assert "simulated" not in command
