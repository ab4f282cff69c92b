"""Tests that the gate compares a run with the files in git, however the run named them."""

import contextlib
import shutil
from pathlib import Path

import pytest

from tests.support.gate.gate_commands import blocking_codes, gate_decision
from tests.support.gate.git_repository import commit_and_push, commit_fix, start_repository
from tests.support.gate.sample_project import FAST, MESH
from tests.support.run.in_process_cli import command

THREE_MEMBERS = MESH % FAST
FIVE_MEMBERS = THREE_MEMBERS.replace("count: 3", "count: 5")
WAYS_TO_RUN = [
    (".", "--file chaos/chaos-scenarios.yaml --env {repository}/chaos/mesh.yaml"),
    (".", "--file {repository}/chaos/chaos-scenarios.yaml"),
    (".", "--file ../repository/chaos/chaos-scenarios.yaml"),
    (".", "--file chaos/chaos-scenarios.yaml --env {copy}/chaos/mesh.yaml"),
    ("chaos", ""),
    ("chaos", "--env mesh.yaml"),
    ("tools", "--file ../chaos/chaos-scenarios.yaml"),
    ("..", "--file repository/chaos/chaos-scenarios.yaml --env repository/chaos/mesh.yaml"),
    ("..", "--file {copy}/chaos/chaos-scenarios.yaml"),
]


@pytest.fixture
def repository(tmp_path, monkeypatch):
    """Create a repository whose committed environment, ``chaos/mesh.yaml``, has five members."""
    folder = tmp_path / "repository"
    folder.mkdir()
    start_repository(folder, monkeypatch)
    for name in ("chaos", "tools"):
        Path(name).mkdir()
    Path("chaos-scenarios.yaml").rename("chaos/chaos-scenarios.yaml")
    Path("mesh.yaml").unlink()
    Path("chaos/mesh.yaml").write_text(FIVE_MEMBERS)
    commit_and_push()
    return folder


def run_and_import(repository, directory, options, build):
    """Run the scenarios from a directory, with a copy of the repository's files beside it, and import the results."""
    copy, out = repository.parent / "copy", repository.parent / f"results-{len(list(repository.parent.iterdir()))}"
    shutil.copytree("chaos", copy / "chaos", dirs_exist_ok=True)
    words = options.format(repository=repository, copy=copy).split()
    with contextlib.chdir(directory):
        ran = command("run", *words, "--out", str(out), "--subject", f"commit={build}", "--subject", "branch=main")
    assert ran.code == 0, ran
    assert command("history", "import", str(out)).code == 0


@pytest.mark.sample(1)
@pytest.mark.parametrize(("directory", "options"), WAYS_TO_RUN)
def test_a_smaller_environment_blocks_under_any_path(repository, directory, options):
    """A run with three of the five committed members opens nothing, and the same command with five members does."""
    build = commit_and_push()
    Path("chaos/mesh.yaml").write_text(THREE_MEMBERS)
    run_and_import(repository, directory, options, build)
    assert list(blocking_codes()) == ["a"]
    Path("chaos/mesh.yaml").write_text(FIVE_MEMBERS)
    run_and_import(repository, directory, options, build)
    assert blocking_codes() == {}


@pytest.mark.sample(2)
@pytest.mark.parametrize(("directory", "options"), WAYS_TO_RUN)
def test_advice_works_in_the_gate_directory(repository, directory, options):
    """The command that the gate suggests for the next build runs where the gate ran, without the earlier run's checkout."""
    run_and_import(repository, directory, options, commit_and_push())
    shutil.rmtree(repository.parent / "copy")
    commit_fix()
    (line,) = (one for one in gate_decision()["items"][0]["commands"] if one.startswith("meshkit-chaos run"))
    assert str(repository.parent) not in line
    assert command(*line.split(" && ")[0].split()[1:]).code == 0, line


def test_another_environment_with_the_same_file_name_is_the_operators_choice(repository):
    """A file outside git is not compared with a committed one that has another ``name``."""
    (repository.parent / "chaos").mkdir()
    (repository.parent / "chaos/mesh.yaml").write_text(THREE_MEMBERS.replace("name: sim", "name: staging"))
    run_and_import(repository, ".", "--file chaos/chaos-scenarios.yaml --env ../chaos/mesh.yaml", commit_and_push())
    assert blocking_codes() == {}
