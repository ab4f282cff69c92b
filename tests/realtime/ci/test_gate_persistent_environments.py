"""Tests that the gate credits a run on an environment from `env up` only to the commit that its members run."""

from contextlib import contextmanager
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from meshkit_chaos.environments.registry import environment_folder
from tests.support.ci.gate_commands import record
from tests.support.ci.source_directory_project import ENVIRONMENT, MAIN, RUN, SCENARIOS, write_project

LAYOUTS = ["binaries", "no binaries", "upgrade"]
WARNING = "the gate will not count"


def write_layout(layout, version):
    """Write a working project. `version` changes the code that the result is credited to."""
    write_project(broken="")
    source = Path("next" if layout == "upgrade" else "app")
    source.mkdir(exist_ok=True)
    (source / "main.sh").write_text(f": {version}\n{MAIN}")
    if layout == "no binaries":
        text = ENVIRONMENT.replace("${binary.", "${environment.dir}/").replace("app}", "app").replace("conf}", "conf")
        Path("lab.yaml").write_text("".join(line for line in text.splitlines(True) if not line.startswith("binaries")))
    if layout == "upgrade":
        Path("lab.yaml").write_text(f"{ENVIRONMENT}upgrade: {{to: {{binaries: {{app: next}}}}}}\n")
        Path("chaos-scenarios.yaml").write_text(SCENARIOS.replace("fault: kill", "fault: upgrade").replace(", hold: 1s", ""))


@contextmanager
def running_lab():
    assert run(["env", "up", "lab.yaml", "--allow-commands"]) == 0
    try:
        yield
    finally:
        assert run(["env", "down", "lab"]) == 0


def run_on_lab(commit, directory="."):
    return record(f"{RUN}{commit} --env=lab --allow-upgrade", directory)


@pytest.mark.parametrize("layout", [pytest.param(one, marks=[pytest.mark.nightly] * (one != "binaries")) for one in LAYOUTS])
def test_a_pass_on_an_earlier_commit_does_not_count(team, gate, capsys, layout):
    """The checkout is clean and at the labelled commit."""
    write_layout(layout, 1)
    deployed = team.push()
    with running_lab():
        write_layout(layout, 2)
        commit = team.push()
        assert run_on_lab(commit) == 0
    assert WARNING in capsys.readouterr().err
    decision = gate(commit)
    assert (decision["open"], f"runs commit {deployed[:12]}" in str(decision)) == (False, True)


@pytest.mark.sample(1)
@pytest.mark.parametrize("layout", LAYOUTS)
def test_an_edit_that_was_undone_after_env_up_does_not_count(team, gate, layout):
    """The checkout is clean by then, so the advice must not be to commit something."""
    write_layout(layout, 1)
    commit = team.push()
    write_layout(layout, 2)
    with running_lab():
        write_layout(layout, 1)
        assert run_on_lab(commit) == 0
    decision = gate(commit)
    assert (decision["open"], "another version of" in str(decision), "uncommitted" in str(decision)) == (False, True, False)


def test_settings_that_were_undone_after_env_up_do_not_count(team, gate):
    """The members still have the variable."""
    write_layout("binaries", 1)
    commit = team.push()
    Path("lab.yaml").write_text(ENVIRONMENT.replace("env: {", "env: {SAFE_MODE: '1', "))
    with running_lab():
        team.git("checkout", "--quiet", ".")
        assert run_on_lab(commit) == 0
    assert not gate(commit)["open"]


@pytest.mark.sample(1)
@pytest.mark.parametrize("layout", LAYOUTS)
def test_an_edit_that_was_committed_after_env_up_counts(team, gate, capsys, layout):
    """The commit also changes documentation."""
    write_layout(layout, 1)
    team.push()
    write_layout(layout, 2)
    with running_lab():
        Path("notes.md").write_text("More")
        commit = team.push()
        assert run_on_lab(commit) == 0
    assert (WARNING in capsys.readouterr().err, gate(commit)["open"]) == (False, True)


@pytest.mark.sample(1)
@pytest.mark.parametrize("layout", LAYOUTS)
@pytest.mark.parametrize("version", [1, 2])
def test_another_worktree_can_use_the_environment_if_its_source_is_equal(team, gate, tmp_path, capsys, layout, version):
    """The first checkout stays at the deployed commit."""
    write_layout(layout, 1)
    team.push()
    write_layout(layout, version)
    Path("README.md").write_text("More")
    commit = team.push()
    team.git("worktree", "add", "--quiet", "--detach", str(tmp_path / "second"))
    team.git("checkout", "--quiet", "HEAD~1")
    with running_lab():
        assert run_on_lab(commit, tmp_path / "second") == 0
    assert "uncommitted" not in capsys.readouterr().err
    team.git("checkout", "--quiet", commit)
    assert gate(commit)["open"] == (version == 1)


@pytest.mark.sample(1)
@pytest.mark.parametrize(("layout", "counts"), [("binaries", True), ("no binaries", False)])
def test_a_later_change_of_the_first_checkout_matters_only_if_members_read_it(team, gate, tmp_path, layout, counts):
    """A restarted member reads the first checkout, unless it has a copy."""
    write_layout(layout, 1)
    commit = team.push()
    team.git("worktree", "add", "--quiet", "--detach", str(tmp_path / "second"))
    with running_lab():
        write_layout(layout, 2)
        assert run_on_lab(commit, tmp_path / "second") == 0
    team.git("checkout", "--quiet", ".")
    assert gate(commit)["open"] == counts


def test_a_member_that_was_restarted_with_an_edit_does_not_count_later(team, gate):
    """The first run has no label, and leaves the member running the edit."""
    write_layout("no binaries", 1)
    commit = team.push()
    with running_lab():
        write_layout("no binaries", 2)
        assert record("run --allow-commands --env=lab") == 0
        team.git("checkout", "--quiet", ".")
        assert run_on_lab(commit) == 0
    assert not gate(commit)["open"]


def test_a_deployed_commit_that_no_longer_exists_does_not_count(team, gate):
    """It was amended and pruned, so neither the run nor the gate can compare it."""
    write_layout("upgrade", 1)
    team.push()
    write_layout("upgrade", 2)
    team.git("commit", "--quiet", "--all", "--message=Draft")
    with running_lab():
        team.git("reset", "--quiet", "--hard", "HEAD~1")
        team.git("reflog", "expire", "--expire=now", "--all")
        team.git("gc", "--quiet", "--prune=now")
        Path("README.md").write_text("More")
        commit = team.push()
        assert run_on_lab(commit) == 0
    assert not gate(commit)["open"]


@pytest.mark.sample(1)
@pytest.mark.parametrize("is_elsewhere", [False, True])
def test_an_environment_for_which_a_release_recorded_only_the_commit_is_checked(team, gate, tmp_path, is_elsewhere):
    """The state directory outlives an update of meshkit-chaos."""
    write_layout("no binaries", 1)
    deployed = team.push()
    with running_lab():
        (environment_folder("lab") / "origin.json").unlink()
        (environment_folder("lab") / "deployed-commit").write_text(deployed)
        write_layout("no binaries", 2)
        commit = team.push()
        team.git("worktree", "add", "--quiet", "--detach", str(tmp_path / "second"))
        team.git("checkout", "--quiet", deployed if is_elsewhere else commit)
        assert run_on_lab(commit, tmp_path / "second" if is_elsewhere else ".") == 0
    assert not gate(commit)["open"]


def test_the_gate_quotes_a_failed_restoration_that_a_pass_replaced(team, gate):
    """A new deployment never returns to the first version. The replaced run's settings are not attributed to the pass."""
    write_layout("upgrade", "2; touch converted")
    Path("app/main.sh").write_text(f"test -e converted && echo 'unknown format' && exit 1\n{MAIN}")
    Path("live.yaml").write_text(Path("lab.yaml").read_text().replace("env: {", "env: {LIVE: x, "))
    commit = team.push()
    assert run(["env", "up", "live.yaml", "--allow-commands"]) == 0
    try:
        assert record(f"{RUN}{commit} --env=lab --allow-upgrade") == 3
    finally:
        run(["recover", "lab", "--accept", "--wait=2m"])
        assert run(["env", "down", "lab"]) == 0
    assert record(RUN + commit) == 0
    decision = gate(commit)
    assert (decision["open"], "could not be restored" in str(decision["items"][0]["notes"])) == (True, True)
    assert "live.yaml" not in str(decision["notes"])
