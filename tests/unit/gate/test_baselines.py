"""Tests of which runs the gate compares with earlier releases."""

from pathlib import Path

import pytest

from tests.support.ci.gate_commands import BOTH, MANUAL, NIGHT
from tests.support.gate.sample_project import add_settings, edit_file


@pytest.fixture(autouse=True)
def starter(repo):
    repo.start_from_starter()


def test_environments_of_one_class_are_compared_separately(repo):
    """The unchanged environment has more runs, which would hide the slowdown."""
    edit_file("big.yaml", "name: big", "name: simulated-mesh")
    rules = "{baseline: {subject: {version: v1}, lag: 0s}}"
    edit_file("chaos-gate.yaml", '["*"]', f'["*"]\n    runs: 6\n    regression: on\nregression: {rules}')
    add_settings(BOTH[0])
    for version, election in (("v1", "1500ms"), ("v2", "4s")):
        edit_file("big.yaml", "1500ms", election)
        repo.commit()
        for options in ("--env=big.yaml --repeat=6", "--repeat=8"):
            repo.record(f"{NIGHT} {options} --subject=version={version}")
    assert [(item["code"], "big.yaml" in item["sentence"]) for item in repo.decide()["items"]] == [("regression", True)]


def test_runs_with_another_window_neither_avoid_nor_weaken_the_comparison(repo):
    """The nightly pipeline passes --spread, and a manual run does not."""
    edit_file("chaos-scenarios.yaml", "  spread: 10s", "  ")
    rules = "{until_baseline: absolute-only, baseline: {subject: {version: v1}, lag: 0s}}"
    edit_file("chaos-gate.yaml", '["*"]', f'["*"]\n    runs: 5\n    regression: on\nregression: {rules}')
    repo.commit()
    repo.record(f"{NIGHT} --repeat=5 --spread=4s --subject=version=v1")
    edit_file("simulated-mesh.yaml", "1500ms", "4s")
    repo.commit()
    repo.record(f"{MANUAL} --repeat=5")
    assert repo.follow(repo.decide()) == 0
    repo.record(f"{MANUAL} --env=big.yaml")
    assert [item["code"] for item in repo.decide()["items"]] == ["regression"]


def test_a_slower_environment_with_too_few_runs_keeps_the_gate_closed(repo):
    """The suggested runs then show the regression."""
    edit_file("big.yaml", "name: big", "name: simulated-mesh")
    rules = "{until_baseline: closed, baseline: {subject: {version: v1}, lag: 0s}}"
    edit_file("chaos-gate.yaml", '["*"]', f'["*"]\n    runs: 5\n    regression: on\nregression: {rules}')
    add_settings(BOTH[0])
    for version, election in (("v1", "1500ms"), ("v2", "4s")):
        edit_file("big.yaml", "1500ms", election)
        repo.commit()
        for option in ("--env=big.yaml", ""):
            repo.record(f"{NIGHT} {option} --repeat=5 --subject=version={version}")
    decision = repo.decide()
    assert (decision["items"][0]["code"], repo.follow(decision), repo.decide()["items"][0]["code"]) == (
        "no-baseline",
        0,
        "regression",
    )


@pytest.mark.parametrize("names", [("one-leader",), ("one-leader", "writes")])
def test_a_renamed_indicator_keeps_its_baseline(repo, names):
    """The objective's id changes with it."""
    rules = "{until_baseline: absolute-only, baseline: {subject: {version: v1}, lag: 0s}}"
    edit_file("chaos-gate.yaml", '["*"]', f'["*"]\n    runs: 6\n    regression: on\nregression: {rules}')
    repo.commit()
    repo.record(f"{NIGHT} --repeat=6 --subject=version=v1")
    edit_file("simulated-mesh.yaml", "1500ms", "4s")
    for name in names:
        edit_file("chaos-scenarios.yaml", f" {name}", f" new-{name}")
    Path("chaos-scenarios.yaml").write_text(
        Path("chaos-scenarios.yaml").read_text().replace("new-writes: true", "writes: true")
    )
    edit_file("chaos-scenarios.yaml", "[one-leader", "[new-one-leader")
    repo.commit()
    repo.record(f"{NIGHT} --repeat=6")
    assert sum(one["worse"] for one in repo.decide()["items"][0]["comparisons"]) == 2
