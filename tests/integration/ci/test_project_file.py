"""Tests that commands find the project file, take their defaults from it, and are granted nothing by it."""

from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from meshkit_chaos.gate.reading import read_policy
from meshkit_chaos.history.projects.identity import detect_project


def test_commands_use_the_projects_files_from_a_subdirectory(team, monkeypatch):
    """The scenario file, environment, tests, history, remote and policy all have unusual names or places."""
    team.edit("chaos-scenarios.yaml", "environment: simulated-mesh.yaml\n", "")
    for old, new in (("chaos-scenarios.yaml", "my scenarios.yaml"), ("chaos-gate.yaml", "rules.yaml")):
        team.git("mv", old, new)
        team.edit("chaos-project.yaml", old, new)
    team.add_settings("environments: [./simulated-mesh.yaml]")
    team.push()
    Path("src/deep").mkdir(parents=True)
    monkeypatch.chdir("src/deep")
    gate = "gate check --subject=commit=HEAD --policy-ref=origin/main"
    for line in ("plan", "list scenarios", "run --out=out --subject=commit=HEAD", "history import out", "history push", gate):
        assert run(line.split()) == 0, line
    monkeypatch.chdir(team.source)
    assert run(gate.split()) == 0


@pytest.mark.sample("sub-.", ".-sub")
@pytest.mark.parametrize("run_in", [".", "sub"])
@pytest.mark.parametrize("check_in", [".", "sub"])
def test_a_relaxed_limit_opens_nothing_from_any_directory(team, monkeypatch, run_in, check_in):
    """Paths are recorded relative to the working directory, which must not hide the committed limits from the gate."""
    team.slow_down()
    team.push()
    team.edit("chaos-scenarios.yaml", "within: 5s", "within: 5900ms")
    Path("sub").mkdir()
    monkeypatch.chdir(team.source / run_in)
    assert run(["run", "--out=out", "--seed=1", "--subject=commit=HEAD"]) == run(["history", "import", "out"]) == 0
    monkeypatch.chdir(team.source / check_in)
    assert run(["gate", "check", "--subject=commit=HEAD", "--policy-ref=origin/main"]) in (1, 2)


def test_option_beats_variable_and_variable_beats_file(monkeypatch):
    """This holds for the history and for the project's name."""
    Path("chaos-project.yaml").write_text("version: 1\nname: Mesh\nhistory: from-file\n")
    Path("remote").mkdir()
    assert detect_project().name == "Mesh"
    for expected in ("from-file", "from-variable", "from-option"):
        assert not Path(expected).exists()
        assert run(["history", "pull", "remote", *(["--history", expected] if expected == "from-option" else [])]) == 0
        assert Path(expected).is_dir()
        monkeypatch.setenv("MESHKIT_CHAOS_HISTORY", "from-variable")
    monkeypatch.setenv("MESHKIT_CHAOS_PROJECT", "Other")
    assert detect_project().name == "Other"


def test_policy_takes_branches_and_schedule_from_the_same_ref(team):
    """The working tree's project file is not even parsed by a gate that has a trusted branch."""
    team.add_settings("branches: [main, stable]")
    team.edit("chaos-gate.yaml", "# nightly:", "nightly:")
    team.push()
    Path("chaos-project.yaml").write_text("version: [")
    policy = read_policy(Path("chaos-gate.yaml"), "origin/main")
    assert (policy.branches, policy.nightly.cron) == (("main", "stable"), "17 2 * * *")
    assert run(["gate", "check", "--subject=commit=HEAD", "--policy-ref=origin/main"]) == 2
    assert run(["gate", "check", "--subject=commit=HEAD"]) == 2
    assert run(["recover"]) == 0


@pytest.mark.parametrize(
    "line",
    [
        "allow_commands: true",
        "native: true",
        "trusted_branch: feature",
        "policy: ../lax.yaml",
        "policy: /lax.yaml",
        "scenarios: []",
        "schedule: nightly",
        "history: gs://bucket",
        "history: postgresql://chaos:hunter22@db/chaos",
        "history: postgresql://db/chaos?password=hunter22",
        "shards: 2\nclusters: [{id: a, environment: a.yaml}]",
    ],
)
@pytest.mark.parametrize("command", ["lint", "run"])
def test_invalid_setting_is_reported_with_its_line(capsys, line, command):
    """A password is not repeated in the message."""
    Path("chaos-project.yaml").write_text(f"version: 1\n{line}\n")
    assert run([command]) == 4
    printed = "".join(capsys.readouterr())
    assert ("chaos-project.yaml:2:" in printed, "hunter22" in printed) == (True, False)
