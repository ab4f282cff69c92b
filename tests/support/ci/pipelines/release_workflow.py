"""An empty repository for `act`, and the guide's release workflow."""

import json
import re
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.ci.pipelines.act_runner import ActRepository
from tests.support.ci.pipelines.shipped_pipelines import parse_pipeline_yaml
from tests.support.history.git_http_server import serve_git
from tests.support.paths import ROOT

TOKEN = "stand-in"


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
