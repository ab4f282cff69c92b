"""Tests of which runs the gate compares with earlier releases."""

from pathlib import Path

import pytest

from tests.support.ci.gate_commands import BOTH, MANUAL, NIGHT, follow, record


def test_environments_of_one_class_are_compared_separately(team, gate):
    """The unchanged environment has more runs, which would hide the slowdown."""
    team.edit("big.yaml", "name: big", "name: simulated-mesh")
    rules = "{baseline: {subject: {version: v1}, lag: 0s}}"
    team.edit("chaos-gate.yaml", '["*"]', f'["*"]\n    runs: 6\n    regression: on\nregression: {rules}')
    team.add_settings(BOTH[0])
    for version, election in (("v1", "1500ms"), ("v2", "4s")):
        team.edit("big.yaml", "1500ms", election)
        team.push()
        for options in ("--env=big.yaml --repeat=6", "--repeat=8"):
            record(f"{NIGHT} {options} --subject=version={version}")
    assert [(item["code"], "big.yaml" in item["sentence"]) for item in gate()["items"]] == [("regression", True)]


@pytest.mark.sample(1)
@pytest.mark.parametrize("hotfix", [False, True])
@pytest.mark.parametrize(("times", "code"), [(("1s", "3s", "3s"), "regression"), (("3s", "3s", "1s"), "passed")])
def test_later_releases_are_no_baseline(team, gate, times, code, hotfix):
    """The second of three versions is released last."""
    rules = "{baseline: {subject: {branch: main}, releases_by: version, releases: 1, lag: 0s}}"
    team.edit("chaos-gate.yaml", '["*"]', f'["*"]\n    runs: 6\n    regression: on\nregression: {rules}')
    commits = []
    for version, (old, new) in enumerate(zip(("1500ms", *times), times, strict=False)):
        team.edit("simulated-mesh.yaml", f"election: {old}", f"election: {new}")
        commits.append(team.push())
        record(f"{NIGHT} --repeat=7 --subject=version={version}")
    team.git("checkout", "--quiet", commits[1])
    if hotfix:
        team.push("release/1")
        record(f"{NIGHT.replace('main', 'release/1')} --repeat=7 --subject=version=1")
    assert [item["code"] for item in gate()["items"]] == [code]


@pytest.mark.parametrize("order", [(0, 1, 0, 2), (1, 0, 2)])
def test_a_late_run_does_not_make_an_old_release_the_last_one(team, gate, order):
    """The build has lost the improvement of its predecessor."""
    rules = "{baseline: {subject: {branch: main}, releases_by: version, releases: 1, lag: 0s}}"
    team.edit("chaos-gate.yaml", '["*"]', f'["*"]\n    runs: 6\n    regression: on\nregression: {rules}')
    commits = []
    for old, new in (("1500ms", "3s"), ("3s", "1s"), ("1s", "3s")):
        team.edit("simulated-mesh.yaml", f"election: {old}", f"election: {new}")
        commits.append(team.push())
    for version in order:
        team.git("checkout", "--quiet", commits[version])
        record(f"{NIGHT} --repeat=6 --subject=version={version}")
    assert [item["code"] for item in gate()["items"]] == ["regression"]


def test_runs_with_another_window_neither_avoid_nor_weaken_the_comparison(team, gate):
    """The nightly pipeline passes --spread, and a manual run does not."""
    team.edit("chaos-scenarios.yaml", "  spread: 10s", "  ")
    rules = "{until_baseline: absolute-only, baseline: {subject: {version: v1}, lag: 0s}}"
    team.edit("chaos-gate.yaml", '["*"]', f'["*"]\n    runs: 5\n    regression: on\nregression: {rules}')
    team.push()
    record(f"{NIGHT} --repeat=5 --spread=4s --subject=version=v1")
    team.edit("simulated-mesh.yaml", "1500ms", "4s")
    team.push()
    record(f"{MANUAL} --repeat=5")
    assert follow(gate()) == 0
    record(f"{MANUAL} --env=big.yaml")
    assert [item["code"] for item in gate()["items"]] == ["regression"]


def test_a_slower_environment_with_too_few_runs_keeps_the_gate_closed(team, gate):
    """The suggested runs then show the regression."""
    team.edit("big.yaml", "name: big", "name: simulated-mesh")
    rules = "{until_baseline: closed, baseline: {subject: {version: v1}, lag: 0s}}"
    team.edit("chaos-gate.yaml", '["*"]', f'["*"]\n    runs: 5\n    regression: on\nregression: {rules}')
    team.add_settings(BOTH[0])
    for version, election in (("v1", "1500ms"), ("v2", "4s")):
        team.edit("big.yaml", "1500ms", election)
        team.push()
        for option in ("--env=big.yaml", ""):
            record(f"{NIGHT} {option} --repeat=5 --subject=version={version}")
    decision = gate()
    assert (decision["items"][0]["code"], follow(decision), gate()["items"][0]["code"]) == ("no-baseline", 0, "regression")


@pytest.mark.parametrize("names", [("one-leader",), ("one-leader", "writes")])
def test_a_renamed_indicator_keeps_its_baseline(team, gate, names):
    """The objective's id changes with it."""
    rules = "{until_baseline: absolute-only, baseline: {subject: {version: v1}, lag: 0s}}"
    team.edit("chaos-gate.yaml", '["*"]', f'["*"]\n    runs: 6\n    regression: on\nregression: {rules}')
    team.push()
    record(f"{NIGHT} --repeat=6 --subject=version=v1")
    team.edit("simulated-mesh.yaml", "1500ms", "4s")
    for name in names:
        team.edit("chaos-scenarios.yaml", f" {name}", f" new-{name}")
    Path("chaos-scenarios.yaml").write_text(
        Path("chaos-scenarios.yaml").read_text().replace("new-writes: true", "writes: true")
    )
    team.edit("chaos-scenarios.yaml", "[one-leader", "[new-one-leader")
    team.push()
    record(f"{NIGHT} --repeat=6")
    assert sum(one["worse"] for one in gate()["items"][0]["comparisons"]) == 2
