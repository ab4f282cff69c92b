"""Tests of the message about an older build that failed a newer scenario."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

import pytest
from gate_repository import git
from in_process_cli import command
from life_model import FAST, MESH, ROUTES, SLOW
from real_repository import commit_and_push, imported_run, start_repository, write_scenarios


@pytest.mark.parametrize(
    ("name", "file"), [("b", "chaos-scenarios.yaml"), ("a", "chaos-scenarios.yaml"), ("b", "more.yaml"), ("b", "sub/more.yaml")]
)
def test_the_command_restores_the_scenario_and_no_later_commit_is_last_good(tmp_path, monkeypatch, name, file):
    """The scenario is new or stricter, and the command fails in a clean checkout of the build."""
    start_repository(tmp_path, monkeypatch)
    Path("chaos-notify.yaml").write_text(ROUTES % "alpha")
    Path("mesh.yaml").write_text(MESH % SLOW)
    write_scenarios("a", limit=5)
    build = commit_and_push()
    Path("mesh.yaml").write_text(MESH % FAST)
    write_scenarios(name, file=file)
    fixed = commit_and_push()
    imported_run("--file", file)
    git("checkout", "-q", build)
    git("restore", "--source", fixed, "--", file)
    preview = command("notify", "preview", imported_run("--file", file)).out
    assert f"Z, {build[:10]}" in preview
    assert f"Z, {fixed[:10]}" not in preview
    git("stash", "--include-untracked")
    restore, run = map(shlex.split, re.search(r'"command": ?"([^"]+)"', preview)[1].split(" && "))
    git(*restore[1:])
    assert command(*run[1:]).code == 1
