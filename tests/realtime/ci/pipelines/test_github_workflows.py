"""Runs this repository's own GitHub workflows and its composite action with `act`."""

import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from meshkit_chaos.ci.pipelines.generator import PINS
from meshkit_chaos.cli.app import run
from meshkit_chaos.verdict.results import read_results
from tests.support.ci.pipelines.act_runner import ActRepository, WorkflowResult
from tests.support.notify.fake_github import FakeGitHub
from tests.support.notify.threaded_server import serve_in_thread

pytestmark = pytest.mark.timeout(1500)

LAB = "src/meshkit_chaos/demo/etcd-lab.yaml"


@pytest.fixture
def forge(tmp_path: Path, etcd: None) -> Iterator[ActRepository]:
    """A repository with a copy of this project. The test fails if its jobs leave temporary files behind."""
    if not (Path(sys.executable).parent / "act").is_file():
        pytest.skip("needs act: .ci/install")
    made = ActRepository(tmp_path)
    issues = FakeGitHub(token="stand-in", repository="acme/mesh")
    with serve_in_thread(issues) as address:
        made.environment |= {"GITHUB_API_URL": address, "GITHUB_REPOSITORY": "acme/mesh"}
        yield made
    assert issues.wrong == []
    left = [path.name for path in made.temporary.glob("meshkit-chaos-*")]
    assert not left, f"left behind: {left}"


def run_release_gate(forge: ActRepository, **inputs: str) -> WorkflowResult:
    return forge.act(
        "workflow_dispatch", "chaos-release-gate", inputs={name.replace("_", "-"): text for name, text in inputs.items()}
    )


def run_nightly_with_retry(forge: ActRepository) -> WorkflowResult:
    """Run the nightly workflow on the lab, and once more if a busy machine made it inconclusive."""
    night = forge.act("schedule", "chaos-nightly")
    results = [read_results(folder).verdict.verdict for folder in sorted(forge.artifacts.glob("chaos-results-*/*"))]
    return forge.act("schedule", "chaos-nightly") if "inconclusive" in results and "fail" not in results else night


@pytest.mark.punctual
def test_own_nightly_run_on_etcd_opens_the_gate(forge: ActRepository) -> None:
    """Two shards run on real etcd clusters, and a separate workflow run then finds both results in the history."""
    night = run_nightly_with_retry(forge)
    assert (night.code, night.jobs) == (0, dict.fromkeys(("start", "chaos", "report", "dashboard"), "success")), night.said
    results = [read_results(folder) for folder in sorted(forge.artifacts.glob("chaos-results-*/*"))]
    assert [[run.scenario for run in result.verdict.runs] for result in results] == [["leader-killed"], ["leader-paused"]]

    opened = run_release_gate(forge)
    assert (opened.code, opened.jobs["release-gate"]) == (0, "success"), opened.said


def test_a_pull_request_runs_without_secrets(forge: ActRepository) -> None:
    """Lint, the pipeline check, scenario tests in virtual time and a simulated run all work without a token."""
    ended = forge.act("pull_request", "chaos-pull-request")
    assert (ended.code, ended.jobs) == (0, {"documents": "success"}), ended.said
    assert list(forge.artifacts.glob("chaos-results-1/*/verdict.json"))


def test_inputs_of_a_run_on_demand_are_data(forge: ActRepository) -> None:
    """An input that looks like a shell command is treated as an unknown scenario id, and is not executed."""
    hostile = "$(touch${IFS}injected) ;touch${IFS}injected"
    ended = forge.act("workflow_dispatch", "chaos-on-demand", inputs={"scenarios": hostile, "environment": LAB})
    assert ended.jobs == {"chaos": "failure"}
    assert "there is no scenario '$(touch${IFS}injected)'" in ended.said
    assert not list(forge.folder.rglob("injected"))


NATIVE_OPTIONS = (
    "--env=examples/etcd-load/etcd-load.yaml",
    "--file=examples/etcd-load/chaos-scenarios.yaml",
    "--install=python -m pip install --no-build-isolation --no-deps --editable .",
    "--shards=2",
    "--tag=",
    "--native",
    "--force",
)


def test_a_nightly_builds_its_native_binaries_and_runs_exactly_those(
    forge: ActRepository, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A failed build fails the job and is named in the results. After a successful build, the verdict has its digest."""
    if shutil.which("cargo") is None:
        pytest.skip("needs cargo and rustc")
    monkeypatch.chdir(forge.repository)
    assert run(["pipelines", "init", "github", *NATIVE_OPTIONS]) == 0
    source = forge.repository / "examples/etcd-load/mesh-load/src/main.rs"
    good = source.read_text()
    source.write_text("this is no Rust\n")
    forge.commit("a build that fails")
    one = ("--job", "chaos", "--matrix", "shard:2/2")
    ended = forge.act("schedule", "chaos-nightly", *one)
    assert ended.jobs == {"start": "success", "chaos": "failure"}
    failed = read_results(*forge.artifacts.glob("chaos-results-2-1/*"))
    assert {run.verdict for run in failed.verdict.runs} == {"not-run"}
    assert "the native build failed, so nothing is deployed: mesh-load: " in failed.verdict.scenarios[0].sentence
    shutil.rmtree(forge.artifacts / "chaos-results-2-1")

    source.write_text(good)
    forge.commit("a build")
    ended = forge.act("schedule", "chaos-nightly", *one)
    result = read_results(*forge.artifacts.glob("chaos-results-2-1/*"))
    deployed = result.verdict.runs[0].binaries["load"].removeprefix("sha256:")
    built = (forge.artifacts / "chaos-binaries-2-1/etcd-load/SHA256SUMS").read_text()
    assert deployed[:12] in built, (deployed, built)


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
