"""Tests that the shipped nightly step uses different injection offsets each night, in a simulated environment."""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest
from github_steps import find_step, run_step_in_process
from shipped_pipelines import ROOT, parse_pipeline_yaml

from meshkit_chaos.campaign.result_loader import read_results
from meshkit_chaos.cli.app import run
from meshkit_chaos.plan import seed_of_night, seeded_injection_offset
from meshkit_chaos.slo import Duration

SIMULATED = "src/meshkit_chaos/starter/simulated-mesh.yaml"


def load_azure_run_step() -> dict[str, Any]:
    """Return the Azure step that runs the scenarios, in the form of a GitHub step."""
    steps = parse_pipeline_yaml((ROOT / "azure-pipelines/chaos-run-steps.yml").read_text())["steps"]
    step = next(step for step in steps if step.get("displayName") == "Run the scenarios")
    return {"shell": "bash", "run": step["bash"]}


def run_and_read_offsets(step: Mapping[str, Any], folder: Path, number: str, name: str) -> list[int | None]:
    """Run the step for one nightly run number, and return the injection offsets of its runs in nanoseconds."""
    folder.mkdir()
    (folder / "src").symlink_to(ROOT / "src")
    variables = {
        "ENVIRONMENT": SIMULATED,
        "SHARD": "1/2",
        name: number,
        "GITHUB_SHA": "4f1c9e2",
        "GITHUB_REF_NAME": "main",
        "BUILD_SOURCEVERSION": "4f1c9e2",
        "BUILD_SOURCEBRANCH": "refs/heads/main",
        "TRIGGER": "nightly",
        **dict.fromkeys(("SCENARIOS", "REPEATS", "SEED"), ""),
    }
    assert run_step_in_process(step, folder=folder, variables=variables) == 0
    return [one.moment for one in read_results(folder / "chaos-results").verdict.runs]


@pytest.mark.parametrize("platform", ["github", pytest.param("azure", marks=pytest.mark.slow)])
def test_each_night_has_its_own_injection_offsets(own_state: Path, platform: str) -> None:
    """The nightly run's number determines the offsets, within the window that `pipelines init` wrote."""
    nightly = (ROOT / ".github/workflows/chaos-nightly.yml").read_text()
    step = find_step(nightly, "chaos", "Run the scenarios") if platform == "github" else load_azure_run_step()
    name = "GITHUB_RUN_NUMBER" if platform == "github" else "NIGHT"
    offsets = [run_and_read_offsets(step, own_state / number, number, name) for number in ("7", "8")]
    window = Duration.parse("10s")
    assert offsets == [[seeded_injection_offset(window, seed=seed_of_night(night)).ns] for night in (7, 8)]


def test_azure_nightly_uses_a_run_counter() -> None:
    """A counter grows by one per nightly run, whereas the build id grows with every build in the organisation."""
    nightly = parse_pipeline_yaml((ROOT / "azure-pipelines/chaos-nightly.yml").read_text())
    assert nightly["variables"]["chaosNight"] == "$[counter('nights', 1)]"
    steps = [step for job in nightly["jobs"] for step in job.get("steps", []) if step.get("template") == "chaos-run-steps.yml"]
    assert {step["parameters"]["night"] for step in steps} == {"$(chaosNight)"}


def test_injection_window_is_set_at_init(own_state: Path) -> None:
    """`--spread` is written into every step that runs scenarios on a real system, and an invalid window is rejected."""
    init_args = ["pipelines", "init", "github", "--env", "etcd-lab.yaml"]
    assert run([*init_args, "--spread", "10"]) == 4
    assert run([*init_args, "--spread", "-3s"]) == 4
    assert run([*init_args, "--spread", "30s"]) == 0
    texts = [(own_state / f".github/workflows/chaos-{name}.yml").read_text() for name in ("nightly", "on-demand")]
    assert all(re.findall(r"--spread (\S+) ", text) == ["30s"] for text in texts)
