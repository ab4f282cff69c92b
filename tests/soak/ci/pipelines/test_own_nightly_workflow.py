"""Runs this repository's own nightly workflow and release gate with `act`, on real etcd."""

import pytest

from meshkit_chaos.verdict.results import read_results
from tests.support.ci.pipelines.act_runner import ActRepository, WorkflowResult
from tests.support.ci.pipelines.own_repository import forge

__all__ = ["forge"]  # fixtures


pytestmark = pytest.mark.timeout(1500)


def run_release_gate(forge: ActRepository, **inputs: str) -> WorkflowResult:
    return forge.act(
        "workflow_dispatch", "chaos-release-gate", inputs={name.replace("_", "-"): text for name, text in inputs.items()}
    )


def run_nightly_with_retry(forge: ActRepository) -> WorkflowResult:
    """Run the nightly workflow on the lab, and once more if a busy machine made it inconclusive."""
    night = forge.act("schedule", "chaos-nightly")
    results = [read_results(folder).verdict.verdict for folder in sorted(forge.artifacts.glob("chaos-results-*/*"))]
    return forge.act("schedule", "chaos-nightly") if "inconclusive" in results and "fail" not in results else night


def test_own_nightly_run_on_etcd_opens_the_gate(forge: ActRepository) -> None:
    """Two shards run on real etcd clusters, and a separate workflow run then finds both results in the history."""
    night = run_nightly_with_retry(forge)
    assert (night.code, night.jobs) == (0, dict.fromkeys(("start", "chaos", "report", "dashboard"), "success")), night.said
    results = [read_results(folder) for folder in sorted(forge.artifacts.glob("chaos-results-*/*"))]
    assert [[run.scenario for run in result.verdict.runs] for result in results] == [["leader-killed"], ["leader-paused"]]

    opened = run_release_gate(forge)
    assert (opened.code, opened.jobs["release-gate"]) == (0, "success"), opened.said
