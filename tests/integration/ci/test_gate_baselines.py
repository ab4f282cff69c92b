"""Tests of which runs the gate compares with earlier releases."""

import pytest

from tests.support.ci.gate_commands import NIGHT, record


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
        (team.source / "main.c").write_text(str(version))  # versions with the same content would be one build
        commits.append(team.push())
        record(f"{NIGHT} --repeat=7 --subject=version={version}")
    team.git("checkout", "--quiet", commits[1])
    if hotfix:
        team.push("release/1")
        record(f"{NIGHT.replace('main', 'release/1')} --repeat=7 --subject=version=1")
    assert [item["code"] for item in gate()["items"]] == [code]


@pytest.mark.sample(1)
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
