"""Tests that `pipelines init gitlab` leaves the user's own files alone."""

from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run


@pytest.mark.usefixtures("own_state")
def test_init_never_overwrites_the_files_of_the_user(capsys) -> None:
    """Even with --force, the command only explains how to include the generated file."""
    assert run(["init", "--simulated"]) == run(["pipelines", "init", "gitlab"]) == 0
    own = [Path(".gitlab-ci.yml"), Path(".gitlab/chaos-prepare.yml")]
    for file in own:
        file.write_text("mine: {script: x}\n")
    assert run(["pipelines", "init", "gitlab", "--force"]) == 0
    assert {file.read_text() for file in own} == {"mine: {script: x}\n"}
    assert "- local: .gitlab/chaos.yml" in capsys.readouterr().err
    assert run(["pipelines", "init", "gitlab", "--force", "--pages"]) == 4
