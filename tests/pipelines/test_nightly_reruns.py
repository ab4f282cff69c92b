"""Tests that the `history` job on GitHub ingests the results of every attempt when failed jobs are rerun."""

from __future__ import annotations

import json
import os
import sys
from pathlib import Path

import pytest
from act_runner import git
from github_steps import find_step, start_step
from shipped_pipelines import render_user_pipelines

from meshkit_chaos.cli.app import run

pytestmark = pytest.mark.slow
NIGHTLY = render_user_pipelines()[".github/workflows/chaos-nightly.yml"]
POLICY = "version: 1\nmatch: commit\nsimulated: accepted\nrequirements: [{id: all, scenarios: [leader-killed]}]\n"


def run_attempt(folder: Path, artifact: str, *, limit: str) -> None:
    """Run the simulated environment, and put the results where the artifact download would."""
    scenarios = folder / "chaos-scenarios.yaml"
    good = scenarios.read_text()
    scenarios.write_text(good.replace("within: 5s}", f"within: {limit}}}"))
    words = ("--out", str(folder / artifact), "--seed", "1", "--subject", "commit=4f1c9e2", "--subject", "trigger=nightly")
    assert run(["run", "--file", str(scenarios), *words]) == (limit != "5s")
    scenarios.write_text(good)


def run_history_step(folder: Path) -> str:
    """Run the history job's ingest step and return its output."""
    git(folder, "init", "--quiet", "--bare", "remote.git")
    step = find_step(NIGHTLY, "history", "Add the runs to the history")
    variables = {
        **step["env"],
        "REMOTE": f"git:{folder / 'remote.git'}#chaos-history",
        "TOKEN": "stand-in",
        "GITHUB_SERVER_URL": "https://github.example",
        "MESHKIT_CHAOS_STATE": str(folder / "state"),
        "HOME": str(folder),
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
    }
    done = start_step(step, folder=folder, variables=variables, output=folder / "said.txt")
    assert done.wait(timeout=120) == 0, (folder / "said.txt").read_text()
    return (folder / "said.txt").read_text()


def test_all_attempts_are_ingested_and_failure_still_blocks(own_state: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """After a passing second attempt, the history has both results and the gate still blocks."""
    assert run(["init", "--simulated"]) == 0
    run_attempt(own_state, "collected/chaos-results-1-1", limit="500ms")
    run_attempt(own_state, "collected/chaos-results-1-2", limit="5s")
    assert "2 invocations" in run_history_step(own_state)
    (own_state / "chaos-gate.yaml").write_text(POLICY)
    capsys.readouterr()
    assert run(["gate", "check", "--history", "chaos-history", "--subject", "commit=4f1c9e2", "--format", "json"]) == 1
    assert [item["code"] for item in json.loads(capsys.readouterr().out)["items"]] == ["failed"]


def test_single_artifact_is_ingested(own_state: Path) -> None:
    """A single artifact is downloaded without its own subdirectory, and is still ingested."""
    assert run(["init", "--simulated"]) == 0
    run_attempt(own_state, "collected", limit="5s")
    assert "1 invocation" in run_history_step(own_state)
