"""Tests `bisect` and `compare` on real members that are written in Python."""

import json
import venv
from pathlib import Path

import pytest
import yaml

from meshkit_chaos.cli.app import run
from tests.support.bisect.interpreted_project import BROKEN, FILE, RULES, project
from tests.support.bisect.made_up_repository import MadeUpRepository

__all__ = ["project"]  # fixtures


@pytest.mark.sample(2)
@pytest.mark.parametrize("command", [("compare", "HEAD~1", "HEAD", "--runs=1"), ("bisect", "--good=HEAD~1", "--runs=1")])
def test_result_quotes_the_error_of_a_member_that_cannot_start_again(project: MadeUpRepository, command) -> None:
    """The objective that carries the failure does not say what went wrong."""
    scenarios = yaml.safe_load(Path(FILE[1]).read_text())
    scenarios["scenarios"][0] |= {"rollback": {"within": "1s"}, "objectives": [{"always": "quiet"}]}
    scenarios["indicators"]["quiet"] = {"probe": {"command": ["true"], "every": "1s"}}
    project.commit("Check an invariant", {FILE[1]: json.dumps(scenarios)})
    rules = "import os, sys\nRECOVERS = True\nif os.path.exists(sys.argv[2] + '/started'): sys.exit('unknown record type')\n"
    project.commit("Reject the old data", {RULES: rules})
    notes = " ".join(project.result(*command, *FILE, code=2)["notes"])
    assert "node-1 could not start again" in notes
    assert "unknown record type" in notes


@pytest.mark.sample(2)
@pytest.mark.parametrize(("failed", "objective"), [("side", ""), ("HEAD~1", "rollback.healthy"), ("HEAD", "rollback.healthy")])
def test_only_a_related_failure_chooses_the_objective(project: MadeUpRepository, monkeypatch, failed, objective) -> None:
    """A failure on another branch may be of an objective that passes in the searched range."""
    project.git("switch", "--create", "side")
    project.commit("Another bug", {RULES: f"{BROKEN}# elsewhere\n"})
    project.git("switch", "-")
    project.commit("Break it", {RULES: BROKEN})
    project.commit("Version 2", {"app/version.txt": "2"})
    label = project.git("rev-parse", failed).strip()
    project.git("switch", "--detach", label)
    assert run(["run", *FILE, f"--subject=commit={label}", "--out=../night"]) == 1
    project.git("switch", "-")
    monkeypatch.setenv("MESHKIT_CHAOS_HISTORY", str(project.folder.parent / "history"))
    assert run(["history", "import", "../night"]) == 0
    assert run(["bisect", "killed", *FILE, "--good=good", "--bad=HEAD~1", "--for=0s", "--allow-commands"]) == 2
    assert json.loads(Path("chaos-bisect/bisect.json").read_text())["objective"] == objective


def test_bisect_stops_at_a_build_that_never_starts(project: MadeUpRepository) -> None:
    """The result and its page count the runs without a verdict, and give the member's own error."""
    project.commit("Break the import", {RULES: ""})
    result = project.result("bisect", *FILE, "--good", "good", code=2)
    assert (result["runs"], result["runs_without_verdict"]) == (5, 5)
    assert "ImportError" in result["most_common_problem"]
    assert result["notes"][-1].endswith("choose another commit with --bad."), "resuming would not help"
    assert "5 of 5 runs had no verdict" in Path("chaos-bisect/bisect.html").read_text()
    assert run(["recover", "chaos-bisect"]) == 0


def untrack_chaos_directory(project: MadeUpRepository) -> None:
    project.git("rm", "-r", "--cached", "chaos")
    project.git("commit", "--amend", "--no-edit")
    project.git("tag", "--force", "good")


@pytest.mark.sample(1)
@pytest.mark.parametrize("seeks_fix", [False, True])
def test_bisect_finds_a_planted_change_without_a_build_step(project: MadeUpRepository, seeks_fix: bool) -> None:
    """The change is in an imported module, and is older than the chaos directory."""
    untrack_chaos_directory(project)
    old = project.commit("Start", {RULES: f"RECOVERS = {not seeks_fix}\n"})
    project.commit("Version 1", {"app/version.txt": "1"})
    planted = project.commit("Change the rules", {RULES: f"RECOVERS = {seeks_fix}\n"})
    project.git("add", "chaos")
    project.commit("Version 2", {"app/version.txt": "2"})
    ends = ("--good", "HEAD", "--bad", old) if seeks_fix else ("--good", old)
    assert [one["id"] for one in project.result("bisect", *FILE, *ends)["suspects"]] == [planted]


def test_virtual_environment_of_the_checkout_runs_every_commit(project: MadeUpRepository) -> None:
    """No commit contains it, and removing the worktrees leaves it intact."""
    venv.create(".venv", symlinks=True)
    project.edit("Use it", "chaos/mesh.yaml", "python3", '"${environment.dir}/../.venv/bin/python"')
    project.commit("Change", {RULES: "RECOVERS = 1", ".gitignore": ".venv/"})
    output, progress = project.tool("compare", "HEAD~1", "HEAD", *FILE, "--runs=1", "--format=json", code=2)
    assert "not compared" not in str(json.loads(output)["notes"])
    assert "the comparison cannot show that the builds are equally fast" in progress
    assert sum("deploy.done" in one.read_text() for one in Path("chaos-compare").rglob("journal.jsonl")) == 2
    assert Path(".venv/bin/python").exists()
