"""Runs this repository's own GitHub workflows and its composite action with `act`."""

import pytest

from meshkit_chaos.ci.pipelines.generator import PINS
from meshkit_chaos.verdict.results import read_results
from tests.support.ci.pipelines.act_runner import ActRepository
from tests.support.ci.pipelines.own_repository import forge

__all__ = ["forge"]  # fixtures


pytestmark = pytest.mark.timeout(1500)

LAB = "src/meshkit_chaos/demo/etcd-lab.yaml"


def test_a_pull_request_runs_without_secrets(forge: ActRepository) -> None:
    """Lint, the pipeline check, scenario tests in virtual time and a simulated run all work without a token."""
    ended = forge.act("pull_request", "chaos-pull-request")
    assert (ended.code, ended.jobs) == (0, {"documents": "success"}), ended.said
    assert list(forge.artifacts.glob("chaos-results-1/*/verdict.json"))


def test_inputs_of_a_run_on_demand_are_data(forge: ActRepository) -> None:
    """An input that looks like a shell command is treated as an unknown scenario id, and is not executed."""
    hostile = "$(touch${IFS}injected) ;touch${IFS}injected"
    ended = forge.act("workflow_dispatch", "chaos-on-demand", inputs={"scenarios": hostile, "environment": LAB})
    assert ended.jobs == {"chaos": "failure", "report": "success"}
    assert "there is no scenario '$(touch${IFS}injected)'" in ended.said
    assert not list(forge.folder.rglob("injected"))


OWN_WORKFLOW = """\
on: push
jobs:
  chaos:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@CHECKOUT
      - uses: ./
        with:
          file: src/meshkit_chaos/demo/chaos-scenarios.yaml
          environment: src/meshkit_chaos/starter/simulated-mesh.yaml
          tags: smoke expected-to-fail
          shard: SHARD
          seed: "1"
"""


@pytest.mark.sample("3/3-failure")
@pytest.mark.parametrize(("shard", "ends"), [("1/3", "success"), ("3/3", "failure")])
def test_composite_action_runs_in_user_workflow(forge: ActRepository, shard: str, ends: str) -> None:
    """The action uses its inputs. A passing scenario is green, a failing one is red, and both upload results."""
    workflow = forge.repository / ".github/workflows/own.yml"
    workflow.write_text(OWN_WORKFLOW.replace("SHARD", shard).replace("CHECKOUT", PINS["checkout"].commit))
    forge.commit("a workflow of its own")
    ended = forge.act("push", "own")
    assert ended.jobs == {"chaos": ends}, ended.said
    (result,) = [read_results(folder) for folder in forge.artifacts.glob("chaos-results")]
    assert len(result.verdict.scenarios) == 1
    assert (result.verdict.verdict == "pass") is (ends == "success")
