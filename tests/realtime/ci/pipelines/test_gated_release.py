"""Goes from an empty repository to a gated release under `act`, with the guide's release workflow and no edited file."""

import hashlib
import json
import re
import shlex
import shutil
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from tests.support.ci.pipelines.act_runner import ActRepository
from tests.support.ci.pipelines.fake_approvals_api import serve_github_approvals
from tests.support.ci.pipelines.shipped_pipelines import parse_pipeline_yaml
from tests.support.ci.pipelines.starter_repository import CLUSTERS
from tests.support.history.bucket_server import BUCKET, run_s3_server, s3_variables
from tests.support.history.git_http_server import serve_git
from tests.support.history.postgres_server import run_postgres
from tests.support.notify.fake_github import FakeGitHub
from tests.support.notify.threaded_server import serve_in_thread
from tests.support.paths import ROOT

pytestmark = pytest.mark.timeout(1500)

TOKEN = "stand-in"
INSTALL = f'echo {shlex.quote(str(Path(sys.executable).parent))} >> "$GITHUB_PATH"'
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


@pytest.fixture
def servers():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def forge(tmp_path, monkeypatch, servers):
    """An empty repository, which jobs can reach only over HTTP and with their token."""
    if not (Path(sys.executable).parent / "act").is_file():
        pytest.skip("needs act: .ci/install")
    made = ActRepository(tmp_path, fill=Path.mkdir)
    made.environment["STANDIN_ORIGIN"] = f"{servers.enter_context(serve_git(tmp_path, token=TOKEN))}/repository/.git"
    made.environment["GITHUB_REPOSITORY"] = "acme/mesh"
    monkeypatch.chdir(made.repository)
    Path("release.sh").write_text('#!/bin/sh\necho "released $(git rev-parse HEAD) ${1:+$(sha256sum < "$1")}"\n')
    Path("release.sh").chmod(0o755)
    yield made
    assert not list(made.temporary.glob("meshkit-chaos-*"))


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


def guide_block(containing):
    blocks = re.findall(r"```yaml\n(.*?)```", (ROOT / "docs/automate/ci.md").read_text(), re.DOTALL)
    return parse_pipeline_yaml(next(block for block in blocks if containing in block))


def release(forge, *settings, inputs=None, steps=None):
    """Run the guide's release workflow, and return its output."""
    jobs = guide_block("name: release")["jobs"]
    jobs["chaos-gate"] |= {"secrets": "inherit", "with": inputs or {}}
    del jobs["chaos-tell"]
    if steps:
        jobs["release"]["steps"][1:] = steps
    Path(".github/workflows/release.yml").write_text(json.dumps({"on": "workflow_dispatch", "jobs": jobs}))
    return forge.act("workflow_dispatch", "release", *settings).said


@pytest.mark.sample("git")
@pytest.mark.parametrize("storage", ["git", "s3", "postgresql"])
def test_green_night_red_night_blocked_release_override_and_release(forge, servers, storage):
    """Each workflow run starts empty, and knows only what earlier runs stored."""
    options, settings = start_storage(storage, forge.folder, servers)
    tracker = FakeGitHub(token=TOKEN, repository="acme/mesh")
    forge.environment["GITHUB_API_URL"] = servers.enter_context(serve_in_thread(tracker))
    Path("chaos-notify.yaml").write_text(ROUTES)
    assert run(["init", "--simulated"]) == 0
    assert run(["pipelines", "init", "github", "--routes=chaos-notify.yaml", f"--install={INSTALL}", *options]) == 0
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
    assert run(["pipelines", "init", "github", *places.split(), f"--install={INSTALL}"]) == 0
    commit = forge.commit("Add chaos tests")
    Path("README.md").write_text("Changed")
    forge.commit("Change something")
    retest = forge.act("workflow_dispatch", "chaos-on-demand", inputs={"build": commit[:12]})
    assert retest.jobs == dict.fromkeys(("start", "chaos", "report"), "success"), retest.said
    released = release(forge, inputs={"subject": f"commit={commit}"})
    assert f"released {commit}" in released, released


def test_release_publishes_the_binary_that_the_nightly_run_tested(forge):
    """With the guide's steps and `match: digest`, the nightly's own binary is released, and another digest is not."""
    shutil.copytree(ROOT / "tests/support/bisect/tiny_mesh", ".", dirs_exist_ok=True)
    defines = "#define SILENCE_MS 300\n#define RETRY_PERCENT 0\n#define RETRY_MS 0\n#define VERSION 0\n"
    for header in ("election.h", "retries.h", "version.h"):
        Path(header).write_text(defines)
    mesh = Path("mesh.yaml").read_text()
    Path("mesh.yaml").write_text(mesh.replace("  mesh: {", "  meshd: {").replace("binary.mesh", "binary.meshd"))
    Path("chaos-gate.yaml").write_text('{version: 1, match: digest, requirements: [{id: all, scenarios: ["*"]}]}')
    assert run(["pipelines", "init", "github", "--native", f"--install={INSTALL}"]) == 0
    commit = forge.commit("Add chaos tests")
    night = forge.act("schedule", "chaos-nightly", "--job=report")
    assert night.jobs == dict.fromkeys(("start", "chaos", "report"), "success"), night.said
    digest = hashlib.sha256((forge.artifacts / "chaos-binaries-1/mesh/bin/meshd").read_bytes()).hexdigest()

    steps = guide_block("chaos-binaries")["steps"]
    released = release(forge, inputs={"digest": "tested"}, steps=steps)
    assert f"released {commit} {digest}" in released, released
    assert f"released {commit}" not in release(forge, inputs={"digest": "a" * 64}, steps=steps)
