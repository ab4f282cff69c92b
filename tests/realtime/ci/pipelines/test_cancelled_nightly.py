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
def corner(tmp_path: Path, etcd: None) -> Iterator[Sandbox]:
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


def start_nightly_step(corner: Sandbox, name: str) -> subprocess.Popen[bytes]:
    return start_step(
        find_step(NIGHTLY, "chaos", name), folder=corner.folder, variables=corner.variables(), output=corner.folder / "said.txt"
    )


def run_always_step(corner: Sandbox, name: str) -> int:
    """Run a step that has ``if: always()``, and return its exit code."""
    assert find_step(NIGHTLY, "chaos", name)["if"] == "always()"
    return start_nightly_step(corner, name).wait(timeout=300)


def start_and_wait_for_fault(corner: Sandbox) -> subprocess.Popen[bytes]:
    """Start the step that runs the scenarios, and return once its fault is injected."""
    process = start_nightly_step(corner, "ci run")
    journals = corner.folder / "chaos-results"

    def injected() -> bool:
        entries = [entry for path in journals.glob("*/runs/*/*/journal.jsonl") for entry in parse_lines(path.read_bytes())[0]]
        assert process.poll() is None, (corner.folder / "said.txt").read_text()
        return any(isinstance(entry.event, ev.FaultInjected) for entry in entries)

    wait_for(injected, within=60, what="an injected fault")
    return process


def assert_nothing_left(corner: Sandbox) -> None:
    wait_for(lambda: not corner.alive(), within=60, what=corner.left)
    assert not corner.data_folders()


def test_a_cancelled_run_rolls_back_at_the_first_signal(corner: Sandbox) -> None:
    """SIGINT is enough, because meshkit-chaos is the step's entry process. The second scenario file does not start."""
    process = start_and_wait_for_fault(corner)
    assert cancel_step(process) == ["SIGINT"]
    assert process.returncode == 2
    assert run_always_step(corner, "ci recover") == 0
    assert_nothing_left(corner)
    (out,) = (corner.folder / "chaos-results").iterdir()
    results = read_results(out)
    assert [run.outcome for run in results.verdict.runs] == ["aborted"]
    assert "Inconclusive" in (corner.folder / "summary-page.md").read_text()


def test_hung_run_is_killed_and_rolled_back_by_next_step(corner: Sandbox) -> None:
    """A stopped runner ignores SIGINT and SIGTERM. After SIGKILL of its tree, the step that always runs cleans up."""
    process = start_and_wait_for_fault(corner)
    stop_command(process.pid)
    assert cancel_step(process) == ["SIGINT", "SIGTERM", "SIGKILL"]
    assert run_always_step(corner, "ci recover") == 2
    assert_nothing_left(corner)
    (out,) = (corner.folder / "chaos-results").iterdir()
    results = read_results(out)
    assert results.verdict.verdict != "pass"
    assert (out / "junit.xml").is_file()
    assert "::error" in (corner.folder / "said.txt").read_text()
