"""Tests that pipelines from `pipelines init --control` add a control run to each run, in a simulated environment."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
from github_steps import called_here, step_of
from shipped import ROOT, parsed

from meshkit_chaos.campaign.result_loader import read_results
from meshkit_chaos.cli.app import run

STARTER = ROOT / "src/meshkit_chaos/starter"


def written(platform: str, folder: Path) -> dict[str, Any]:
    """Return the generated step that runs the nightly scenarios."""
    if platform == "github":
        return step_of((folder / ".github/workflows/chaos-nightly.yml").read_text(), "chaos", "Run the scenarios")
    steps = parsed((folder / "azure-pipelines/chaos-run-steps.yml").read_text())["steps"]
    return {"shell": "bash", "run": next(one["bash"] for one in steps if one.get("displayName") == "Run the scenarios")}


def controls(platform: str, folder: Path, *, night: str) -> int:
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
    assert called_here(written(platform, folder), folder=folder, variables=variables) == 0
    verdict = read_results(folder / "chaos-results").verdict
    assert len(verdict.runs) == 1
    return len(verdict.controls)


@pytest.mark.parametrize(
    ("platform", "night", "expected"),
    [("github", "7", 1), *(pytest.param("azure", night, int(bool(night)), marks=pytest.mark.slow) for night in ("7", ""))],
)
def test_a_night_with_a_control_arm_runs_everything_twice(own_state: Path, platform: str, night: str, expected: int) -> None:
    """The option applies only to nightly runs. An on-demand run has no control run by default."""
    assert run(["init", "--simulated", "."]) == 0
    assert run(["pipelines", "init", platform, "--env", "simulated-mesh.yaml", "--control"]) == 0
    assert controls(platform, own_state, night=night) == expected


def test_without_the_setting_nights_have_no_control_arm(own_state: Path) -> None:
    """Without the option, the nightly workflow does not pass --control."""
    assert run(["pipelines", "init", "github", "--env", "etcd-lab.yaml"]) == 0
    assert "--control" not in (own_state / ".github/workflows/chaos-nightly.yml").read_text()
