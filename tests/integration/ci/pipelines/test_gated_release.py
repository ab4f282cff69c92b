"""Goes from an empty repository to a gated release under `act`, with the guide's release workflow and no edited file."""

import shutil
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from tests.support.ci.pipelines.act_runner import install_option
from tests.support.ci.pipelines.fake_approvals_api import serve_github_approvals
from tests.support.ci.pipelines.release_workflow import TOKEN, forge, release, servers
from tests.support.ci.pipelines.starter_repository import CLUSTERS
from tests.support.history.bucket_server import BUCKET, run_s3_server, s3_variables
from tests.support.history.postgres_server import run_postgres
from tests.support.notify.fake_github import FakeGitHub
from tests.support.notify.threaded_server import serve_in_thread

__all__ = ["forge", "servers"]  # fixtures


pytestmark = pytest.mark.timeout(1500)

ROUTES = """\
version: 1
project: MeshKit
channels: [{id: tickets, github: {token: {env: GITHUB_TOKEN}, lag: 1s}}]
routes: [{id: what-fails, to: [tickets]}]
"""
OVERRIDE = {
    "override-scenario": "leader-killed",
    "override-objective": "converge-one-leader converge-writes",
    "override-accept": "9s",
    "override-reason": "slow elections are known; $(fixed) next week",
    "override-ticket": "MESH-123",
}
APPROVAL = {"state": "approved", "environments": [{"name": "chaos-override"}], "user": {"login": "lee"}}


def start_storage(kind, folder, servers):
    """Start the servers of a history. Return the options of `pipelines init`, and the secrets and variables for `act`."""
    if kind == "git":
        return [], []
    (folder / "s3").mkdir()
    variables = s3_variables(servers.enter_context(run_s3_server(folder / "s3")))
    settings = [f"--{'secret' if 'KEY' in name else 'var'}={name}={value}" for name, value in variables.items()]
    if kind == "s3":
        return [f"--history=s3://{BUCKET}/chaos"], settings
    return [f"--history={servers.enter_context(run_postgres())}", f"--artifacts=s3://{BUCKET}/chaos"], settings


@pytest.mark.sample("git")
@pytest.mark.parametrize("storage", ["git", "s3", "postgresql"])
def test_green_night_red_night_blocked_release_override_and_release(forge, servers, storage):
    """Each workflow run starts empty, and knows only what earlier runs stored."""
    options, settings = start_storage(storage, forge.folder, servers)
    tracker = FakeGitHub(token=TOKEN, repository="acme/mesh")
    forge.environment["GITHUB_API_URL"] = servers.enter_context(serve_in_thread(tracker))
    Path("chaos-notify.yaml").write_text(ROUTES)
    assert run(["init", "--simulated"]) == 0
    assert run(["pipelines", "init", "github", "--routes=chaos-notify.yaml", install_option(), *options]) == 0
    forge.commit("Add chaos tests")
    night = forge.act("schedule", "chaos-nightly", *settings)
    assert night.jobs == dict.fromkeys(("start", "chaos", "report", "dashboard"), "success"), night.said
    assert tracker.issues == {}

    mesh = Path("simulated-mesh.yaml")
    mesh.write_text(mesh.read_text().replace("election: 1500ms", "election: 5600ms"))
    bad = forge.commit("Slow down elections")
    night = forge.act("schedule", "chaos-nightly", *settings)
    assert night.jobs == {"start": "success", "chaos": "failure", "report": "failure", "dashboard": "success"}, night.said
    assert ["leader-killed" in ticket.title for ticket in tracker.issues.values()] == [True, True], "one for each objective"
    assert tracker.wrong == []

    blocked = release(forge, *settings)
    assert ("BLOCKED" in blocked, f"released {bad}" in blocked) == (True, False), blocked
    forge.environment["GITHUB_API_URL"] = servers.enter_context(serve_github_approvals([APPROVAL], token=TOKEN))
    released = release(forge, *settings, inputs=OVERRIDE)
    assert f"released {bad}" in released, released
    assert ("chaos-history" in forge.git("branch")) is (storage == "git")


@pytest.mark.sample(1)
@pytest.mark.parametrize("places", ["--matrix=clusters.yaml", "--env=simulated-mesh.yaml --env=big.yaml"])
def test_the_build_input_alone_opens_the_gate(forge, places):
    """The on-demand workflow fetches an older commit, runs it everywhere, and stores the results."""
    assert run(["init", "--simulated"]) == 0
    Path("clusters.yaml").write_text(CLUSTERS)
    shutil.copy("simulated-mesh.yaml", "big.yaml")
    assert run(["pipelines", "init", "github", *places.split(), install_option()]) == 0
    commit = forge.commit("Add chaos tests")
    Path("README.md").write_text("Changed")
    forge.commit("Change something")
    retest = forge.act("workflow_dispatch", "chaos-on-demand", inputs={"build": commit[:12]})
    assert retest.jobs == dict.fromkeys(("start", "chaos", "report"), "success"), retest.said
    released = release(forge, inputs={"subject": f"commit={commit}"})
    assert f"released {commit}" in released, released
