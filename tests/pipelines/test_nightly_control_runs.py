"""Tests that pipelines from `pipelines init --control` add a control run to each run, in a simulated environment."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from github_steps import find_step, run_step_in_process
from shipped_pipelines import ROOT, parse_pipeline_yaml

from meshkit_chaos.campaign.result_loader import read_results
from meshkit_chaos.cli.app import run

STARTER = ROOT / "src/meshkit_chaos/starter"


def load_nightly_run_step(platform: str, folder: Path) -> dict[str, Any]:
    """Return the generated step that runs the nightly scenarios."""
    if platform == "github":
        return find_step((folder / ".github/workflows/chaos-nightly.yml").read_text(), "chaos", "Run the scenarios")
    steps = parse_pipeline_yaml((folder / "azure-pipelines/chaos-run-steps.yml").read_text())["steps"]
    return {"shell": "bash", "run": next(one["bash"] for one in steps if one.get("displayName") == "Run the scenarios")}


def count_control_runs(platform: str, folder: Path, *, night: str) -> int:
    """Run the step and return the number of control runs that it made."""
    variables = {
        "ENVIRONMENT": "simulated-mesh.yaml",
        "GITHUB_RUN_NUMBER": night,
        "NIGHT": night,
        "SHARD": "1/1",
        **dict.fromkeys(("GITHUB_SHA", "BUILD_SOURCEVERSION"), "4f1c9e2"),
        **dict.fromkeys(("GITHUB_REF_NAME", "BUILD_SOURCEBRANCH"), "main"),
        **dict.fromkeys(("SCENARIOS", "REPEATS", "SEED"), ""),
        "TRIGGER": "nightly",
    }
    assert run_step_in_process(load_nightly_run_step(platform, folder), folder=folder, variables=variables) == 0
    verdict = read_results(folder / "chaos-results").verdict
    assert len(verdict.runs) == 1
    return len(verdict.controls)


@pytest.mark.parametrize(
    ("platform", "night", "expected"),
    [("github", "7", 1), *(pytest.param("azure", night, int(bool(night)), marks=pytest.mark.slow) for night in ("7", ""))],
)
def test_control_option_adds_control_runs_at_night(own_state: Path, platform: str, night: str, expected: int) -> None:
    """The option applies only to nightly runs. An on-demand run has no control run by default."""
    assert run(["init", "--simulated", "."]) == 0
    assert run(["pipelines", "init", platform, "--env", "simulated-mesh.yaml", "--control"]) == 0
    assert count_control_runs(platform, own_state, night=night) == expected


def test_nightly_has_no_control_runs_by_default(own_state: Path) -> None:
    """Without the option, the nightly workflow does not pass --control."""
    assert run(["pipelines", "init", "github", "--env", "etcd-lab.yaml"]) == 0
    assert "--control" not in (own_state / ".github/workflows/chaos-nightly.yml").read_text()
