"""Tests each platform's generated recovery job against an attached environment."""

import subprocess
from pathlib import Path
from typing import Any

import pytest

from meshkit_chaos.ci.pipelines.generator import render_pipeline_files
from tests.support.ci.pipelines.shipped_pipelines import PLAIN_SETTINGS, parse_pipeline_yaml, with_changes
from tests.support.cli.file_mesh import FileMesh
from tests.support.preloaded.commands import search_path

SETTINGS = with_changes(PLAIN_SETTINGS, allow_commands=True)


def render_recovery_script(platform: str) -> str:
    """Return the script of the recovery job's last step."""
    text = next(
        text for place, text in render_pipeline_files(platform, SETTINGS).items() if place.endswith("chaos-recover.yml")
    )
    jobs: Any = parse_pipeline_yaml(text)["jobs"]
    (job,) = jobs.values() if isinstance(jobs, dict) else jobs
    return str(job["steps"][-1]["run" if platform == "github" else "bash"])


@pytest.mark.parametrize("platform", ["github", "azure"])
def test_recovery_job_succeeds_with_and_without_leftovers(
    platform: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The job succeeds on a machine with no state, and after a crashed run it restarts the member."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    monkeypatch.setenv("PATH", search_path())
    mesh = FileMesh(tmp_path / "mesh")
    (mesh.folder / "chaos-project.yaml").write_text("version: 1\nenvironments: [env.yaml]\n")
    words = ["bash", "-c", render_recovery_script(platform)]
    assert subprocess.run(words, cwd=mesh.folder, check=False).returncode == 0
    assert mesh.pulled == []
    mesh.crash()
    assert subprocess.run(words, cwd=mesh.folder, check=False).returncode == 0
    assert mesh.pulled == ["start a"]
