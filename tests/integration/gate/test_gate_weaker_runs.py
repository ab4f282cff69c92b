"""Tests that runs which tested less than required do not count, even if a later run tested everything."""

from pathlib import Path

import pytest

from tests.support.gate.gate_commands import blocking_codes, follow_advice, gate_decision, imported_run
from tests.support.gate.git_repository import commit_and_push, git, start_repository
from tests.support.gate.sample_project import FAST, MESH, edit_file

SCENARIO_FILE = Path("chaos-scenarios.yaml")


@pytest.mark.sample(1)
@pytest.mark.parametrize("small", ["added by the build", "already on main", "with a renamed scenario file"])
def test_a_build_cannot_name_a_smaller_environment(tmp_path, monkeypatch, small):
    """Switching to a smaller environment blocks, and the advice uses main's scenario file."""
    start_repository(tmp_path, monkeypatch)
    edit_file(Path("mesh.yaml"), "count: 3", "count: 5")
    toy = MESH % FAST
    if small == "already on main":
        Path("toy.yaml").write_text(toy)
    commit_and_push()
    git("checkout", "-qb", "feature")
    Path("toy.yaml").write_text(toy)
    edit_file(SCENARIO_FILE, "mesh.yaml", "toy.yaml")
    file = SCENARIO_FILE.rename("other.yaml") if small == "with a renamed scenario file" else SCENARIO_FILE
    build = commit_and_push()
    imported_run("--file", str(file), branch="feature")
    assert blocking_codes(build) == {"a": "no-objective"}
    follow_advice(build)
    assert gate_decision(build)["open"]


@pytest.mark.sample(2)
@pytest.mark.parametrize("environment", ["of a pull request", "of a deleted branch", "renamed since", "of the other file"])
def test_the_advice_does_not_repeat_an_env_option_that_cannot_help(tmp_path, monkeypatch, environment):
    """The advice omits an earlier run's ``--env`` if that file is gone, is not on main, or belongs to another scenario file."""
    start_repository(tmp_path, monkeypatch)
    branch = "main" if environment in ("renamed since", "of the other file") else "feature"
    git("checkout", "-qB", branch)
    Path("big.yaml").write_text((MESH % FAST).replace("count: 3", "count: 5"))
    if environment == "of the other file":
        Path("more.yaml").write_text(SCENARIO_FILE.read_text().replace("mesh.yaml", "big.yaml"))
    commit_and_push()
    if environment == "of the other file":
        imported_run()
        imported_run("--file", "more.yaml", "--env", "mesh.yaml")
    else:
        imported_run("--env", "big.yaml", branch=branch)
        git("checkout", "-q", "main")
        Path("big.yaml").unlink(missing_ok=True)
        commit_and_push()
    if environment == "of a deleted branch":
        git("branch", "-qD", "feature")
        git("update-ref", "-d", "refs/remotes/origin/feature")
    follow_advice(git("rev-parse", "HEAD"))
    assert gate_decision()["open"]
