"""Tests that cancelling a nightly run during a fault leaves nothing of the lab behind, whichever signals it takes."""

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.files import parse_lines
from meshkit_chaos.verdict.results import read_results
from tests.support.ci.pipelines.github_steps import cancel_step, find_step, start_step
from tests.support.command_stopping import stop_command
from tests.support.lab.lab_runs import Sandbox, wait_for
from tests.support.paths import ROOT

pytestmark = pytest.mark.timeout(300)

NIGHTLY = (ROOT / ".github/workflows/chaos-nightly.yml").read_text()


def write_slower_demo(workspace: Path) -> None:
    """Write the demo with slower scrapes, because on a busy machine missed scrapes would end the run before its fault.

    Every limit must stay at least two scrape intervals long.
    """
    demo = "src/meshkit_chaos/demo"
    (workspace / demo).mkdir(parents=True)
    for file in (ROOT / demo).glob("*.yaml"):
        text = file.read_text().replace("every: 200ms", "every: 500ms").replace("within: 500ms", "within: 1s")
        (workspace / demo / file.name).write_text(text)
    shutil.copy(workspace / demo / "chaos-scenarios.yaml", workspace / demo / "second.yaml")
    files = f"[{demo}/chaos-scenarios.yaml, {demo}/second.yaml]"
    (workspace / "chaos-project.yaml").write_text(f"version: 1\nscenarios: {files}\ntags: [smoke]\n")


@pytest.fixture
def workspace(tmp_path: Path, etcd: None) -> Iterator[Sandbox]:
    """A job's workspace. Any processes left in it are ended afterwards."""
    place = Sandbox(tmp_path)
    write_slower_demo(tmp_path)
    place.extra = {
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        "CHAOS_SHARD": "1/2",
        "GITHUB_ACTIONS": "true",
        "GITHUB_SHA": "4f1c9e2",
        "GITHUB_REF_NAME": "main",
        "GITHUB_RUN_NUMBER": "1",
        "GITHUB_STEP_SUMMARY": str(tmp_path / "summary-page.md"),
    }
    try:
        yield place
    finally:
        place.sweep()


def start_nightly_step(workspace: Sandbox, name: str) -> subprocess.Popen[bytes]:
    return start_step(
        find_step(NIGHTLY, "chaos", name),
        folder=workspace.folder,
        variables=workspace.variables(),
        output=workspace.folder / "said.txt",
    )


def run_always_step(workspace: Sandbox, name: str) -> int:
    """Run a step that has ``if: always()``, and return its exit code."""
    assert find_step(NIGHTLY, "chaos", name)["if"] == "always()"
    return start_nightly_step(workspace, name).wait(timeout=300)


def start_and_wait_for_fault(workspace: Sandbox) -> subprocess.Popen[bytes]:
    """Start the step that runs the scenarios, and return once its fault is injected."""
    process = start_nightly_step(workspace, "ci run")
    journals = workspace.folder / "chaos-results"

    def injected() -> bool:
        entries = [entry for path in journals.glob("*/runs/*/*/journal.jsonl") for entry in parse_lines(path.read_bytes())[0]]
        assert process.poll() is None, (workspace.folder / "said.txt").read_text()
        return any(isinstance(entry.event, ev.FaultInjected) for entry in entries)

    wait_for(injected, within=60, what="an injected fault")
    return process


def assert_nothing_left(workspace: Sandbox) -> None:
    wait_for(lambda: not workspace.alive(), within=60, what=workspace.left)
    assert not workspace.data_folders()


def test_a_cancelled_run_rolls_back_at_the_first_signal(workspace: Sandbox) -> None:
    """SIGINT is enough, because meshkit-chaos is the step's entry process. The second scenario file does not start."""
    process = start_and_wait_for_fault(workspace)
    assert cancel_step(process) == ["SIGINT"]
    assert process.returncode == 2
    assert run_always_step(workspace, "ci recover") == 0
    assert_nothing_left(workspace)
    (out,) = (workspace.folder / "chaos-results").iterdir()
    results = read_results(out)
    assert [run.outcome for run in results.verdict.runs] == ["aborted"]
    assert "Inconclusive" in (workspace.folder / "summary-page.md").read_text()


def test_hung_run_is_killed_and_rolled_back_by_next_step(workspace: Sandbox) -> None:
    """A stopped runner ignores SIGINT and SIGTERM. After SIGKILL of its tree, the step that always runs cleans up."""
    process = start_and_wait_for_fault(workspace)
    stop_command(process.pid)
    assert cancel_step(process) == ["SIGINT", "SIGTERM", "SIGKILL"]
    assert run_always_step(workspace, "ci recover") == 2
    assert_nothing_left(workspace)
    (out,) = (workspace.folder / "chaos-results").iterdir()
    results = read_results(out)
    assert results.verdict.verdict != "pass"
    assert (out / "junit.xml").is_file()
    assert "::error" in (workspace.folder / "said.txt").read_text()
