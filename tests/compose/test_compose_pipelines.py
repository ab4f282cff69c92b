"""Tests for the pipelines that ``pipelines init`` writes for a Compose project, run by ``act`` on a real Engine."""

import contextlib
import sys
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from meshkit_chaos.verdict.results import read_results
from tests.support.ci.pipelines.act_runner import ActRepository
from tests.support.environments.compose.private_docker_engine import PrivateEngine
from tests.support.environments.compose.small_compose_project import SCENARIOS, TWO_MEMBER_MESH, write_project

WORKFLOWS = [("schedule", "chaos-nightly"), ("workflow_dispatch", "chaos-on-demand")]


@pytest.mark.sample(1)
@pytest.mark.parametrize(("event", "workflow"), WORKFLOWS)
def test_generated_pipeline_runs_unedited(tmp_path: Path, engine: PrivateEngine, event: str, workflow: str) -> None:
    """The generated pipeline passes on a CI runner that has only Docker and this tool."""
    programs = Path(sys.executable).parent
    if not (programs / "act").is_file():
        pytest.skip("needs act: .ci/install")

    def fill(repository: Path) -> None:
        write_project(repository, TWO_MEMBER_MESH)
        (repository / "chaos-scenarios.yaml").write_text(SCENARIOS.partition("  - id: everything")[0])
        (repository / "chaos-gate.yaml").write_text("{version: 1, requirements: [{id: all, scenarios: [crash]}]}")
        install = f'--install=ln -s {programs}/meshkit-chaos "${{PATH%%:*}}"'
        with contextlib.chdir(repository):
            assert run(["pipelines", "init", "github", "--env=mesh.yaml", install]) == 0

    forge = ActRepository(tmp_path, environment=dict(engine.variables), fill=fill)
    ended = forge.act(event, workflow, "--job=chaos")
    assert (ended.code, ended.jobs["chaos"]) == (0, "success"), ended.said
    assert [read_results(out).verdict.verdict for out in forge.artifacts.glob("chaos-results*/*")] == ["pass"]
