"""Tests that the suggested overrides release a slow build under each combination of policy options."""

import shlex
from itertools import pairwise
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from tests.support.ci.gate_commands import BOTH, NIGHT, record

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


@pytest.mark.sample(1)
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


@pytest.mark.sample(1)
@pytest.mark.parametrize("limit", ["", "failures: {at_most: 0, nights: 10}"])
def test_the_override_for_a_night_accepts_no_failure_of_the_build(team, gate, limit, monkeypatch):
    """That failure happened before the override was written, but was imported afterwards."""
    team.edit("chaos-gate.yaml", '["*"]', f'["*"]\n    {limit}')
    team.slow_down()
    team.push()
    assert record(NIGHT) == 1
    team.edit("simulated-mesh.yaml", "5600ms", "1500ms")
    build = team.push()
    team.edit("simulated-mesh.yaml", "1500ms", "5500ms")
    monkeypatch.setenv("CI", "true")  # a local edit would blame no commit
    assert run([*NIGHT.split(), "--out=chaos-results"]) == 1
    team.git("restore", ".")
    record(NIGHT)
    merge_override(team, gate()["items"][0]["commands"][-1])
    assert (gate(build)["open"], run(["history", "import", "chaos-results"]), gate(build)["open"]) == (True, 0, False)
    merge_override(team, gate(build)["items"][0]["commands"][-1])
    assert gate(build)["open"]
