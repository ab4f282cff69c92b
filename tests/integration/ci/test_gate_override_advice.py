"""Tests that the suggested overrides release a slow build under each combination of policy options."""

import shlex
from itertools import pairwise
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from tests.support.ci.gate_commands import BOTH, NIGHT, record
from tests.support.paths import ROOT

REGRESSION = "runs: 5\n    regression: on\nregression: {baseline: {subject: {version: v1}, lag: 0s}}"
PEOPLE = {"--reason": "known", "--ticket": "T-1", "--author": "ann", "--approver": "bo", "--second-approver": "cy"}


def merge_override(team, command):
    assert run([PEOPLE[option] if word == "…" else word for option, word in pairwise(shlex.split(command))]) == 0
    team.push()


@pytest.fixture(autouse=True)
def lenient_objective(team):
    """Only converge-one-leader fails in a slow build."""
    team.edit("chaos-scenarios.yaml", "converge: writes, within: 5s", "converge: writes, within: 9s")


@pytest.mark.sample(1)
@pytest.mark.parametrize("requirement", ["runs: 1", "runs: 3", "objectives: [converge-one-leader]", REGRESSION])
def test_an_override_releases_a_build_whose_repeats_were_cut_short(team, gate, requirement):
    """`--repeat` stops at the first failure, which leaves the other objective undecided."""
    team.edit("chaos-gate.yaml", '["*"]', f'["*"]\n    {requirement}')
    team.push()
    record(f"{NIGHT} --repeat=7 --subject=version=v1")
    team.slow_down()
    build = team.push()
    assert record(f"{NIGHT} --repeat=3") == 1
    for _ in range(6):  # up to four runs, and an override for each objective
        for command in gate(build)["items"][0]["commands"]:
            if " gate override " in command:
                merge_override(team, command)
            else:
                record(command)
    assert [item["code"] for item in gate(build)["items"]] == ["waived"]


@pytest.mark.sample(2)
@pytest.mark.parametrize("limit", ["", "failures: {at_most: 0, nights: 10}"])
@pytest.mark.parametrize(("required", "opens"), [("converge-writes", True), ("converge-one-leader", False)])
def test_earlier_nights_count_only_for_required_objectives(team, gate, limit, required, opens):
    """An earlier build missed one of two objectives."""
    team.edit("chaos-gate.yaml", '["*"]', f'["*"]\n    objectives: [{required}]\n    {limit}')
    team.slow_down()
    team.push()
    assert record(NIGHT) == 1
    team.edit("simulated-mesh.yaml", "5600ms", "1500ms")
    team.push()
    assert (record(NIGHT), gate()["open"]) == (0, opens)


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("settings", "option"), [(BOTH[0], "--env=big.yaml"), ("", "--env=big.yaml"), ("", "--file=other.yaml")]
)
@pytest.mark.parametrize("accept", ["--within=6s", "--failing-runs=1"])
def test_an_override_does_not_cover_an_unmeasured_result_elsewhere(team, gate, settings, option, accept):
    """The accepted failure is newer. In the other environment, no scrape saw the fault's effect."""
    Path("other.yaml" if "other" in option else "other.txt").write_text(
        Path("chaos-scenarios.yaml").read_text().replace("simulated-mesh.yaml", "big.yaml")
    )
    team.edit("big.yaml", "1500ms", "1ms")
    team.slow_down()
    team.add_settings(settings)
    team.edit("chaos-gate.yaml", '["*"]', '["*"]\n    objectives: [converge-one-leader]')
    build = team.push()
    assert (record(f"{NIGHT} {option}"), record(NIGHT)) == (2, 1)
    people = map("=".join, PEOPLE.items())
    assert run(["gate", "override", "leader-killed", "converge-one-leader", accept, f"--subject=commit={build}", *people]) == 0
    team.push()
    assert not gate(build)["open"]


@pytest.mark.sample(2)
@pytest.mark.parametrize("limit", ["", "failures: {at_most: 0, nights: 10}"])
def test_the_override_for_a_night_accepts_no_failure_of_the_build(team, gate, limit):
    """That failure happened before the override was written, but was imported afterwards."""
    team.edit("chaos-gate.yaml", '["*"]', f'["*"]\n    {limit}')
    team.slow_down()
    team.push()
    assert record(NIGHT) == 1
    team.edit("simulated-mesh.yaml", "5600ms", "1500ms")
    build = team.push()
    team.edit("simulated-mesh.yaml", "1500ms", "5500ms")
    assert run([*NIGHT.split(), "--out=chaos-results"]) == 1
    team.git("restore", ".")
    record(NIGHT)
    merge_override(team, gate()["items"][0]["commands"][-1])
    assert (gate(build)["open"], run(["history", "import", "chaos-results"]), gate(build)["open"]) == (True, 0, False)
    merge_override(team, gate(build)["items"][0]["commands"][-1])
    assert gate(build)["open"]


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("within: 5s", "within: 7s"),
        ("converge: one-leader, within: 5s", "converge: one-leader, within: 5s, informational: true"),
    ],
)
@pytest.mark.parametrize("policy", ["runs: 2", "fresh: 1ms"])
def test_every_rerun_uses_a_limit_that_was_relaxed_since_the_build(team, gate, old, new, policy):
    """The build's own limit would fail it for good."""
    team.slow_down()
    build = team.push()
    team.edit("chaos-scenarios.yaml", old, new)
    team.edit("chaos-gate.yaml", '["*"]', f'["*"]\n    {policy}')
    team.push()
    assert record(f"meshkit-chaos run --subject=commit={build} --subject=branch=main") == 0
    commands = [command for item in gate(build)["items"] for command in item["commands"]]
    assert commands
    assert all(f"--build {build}" in command for command in commands)


@pytest.mark.sample(2)
@pytest.mark.parametrize("further_commit", [False, True])
def test_the_advice_never_names_a_simulation_that_the_policy_rejects(team, gate, further_commit):
    """The suggested run uses the real environment that the scenario file names."""
    Path("etcd.yaml").write_text((ROOT / "examples/etcd/etcd-5.yaml").read_text())
    team.edit("chaos-scenarios.yaml", "simulated-mesh.yaml", "etcd.yaml")
    team.edit("chaos-gate.yaml", "simulated: accepted", "simulated: refused")
    team.push()
    assert record(f"{NIGHT} --env=simulated-mesh.yaml") == 0
    if further_commit:
        team.slow_down()
        team.push()
    (command,) = gate()["items"][0]["commands"]
    assert "simulated" not in command
