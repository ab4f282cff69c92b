"""Tests that the suggested overrides release a slow build under each combination of policy options."""

from __future__ import annotations

import shlex
from itertools import pairwise

import pytest
from gate_commands import NIGHT, record

from meshkit_chaos.cli.app import run

pytestmark = pytest.mark.slow

REGRESSION = "runs: 5\n    regression: on\nregression: {baseline: {subject: {version: v1}, lag: 0s}}"
PEOPLE = {"--reason": "known", "--ticket": "T-1", "--author": "ann", "--approver": "bo", "--second-approver": "cy"}


@pytest.fixture(autouse=True)
def lenient_objective(team):
    """Only converge-one-leader fails in a slow build."""
    team.edit("chaos-scenarios.yaml", "converge: writes, within: 5s", "converge: writes, within: 9s")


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
                assert run([PEOPLE[option] if word == "…" else word for option, word in pairwise(shlex.split(command))]) == 0
                team.push()
            else:
                record(command)
    assert [item["code"] for item in gate(build)["items"]] == ["waived"]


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
