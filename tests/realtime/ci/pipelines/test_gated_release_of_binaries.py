"""A nightly run under `act` builds and tests a real binary, and the release publishes exactly that one."""

import hashlib
import shutil
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from tests.support.ci.pipelines.act_runner import install_option
from tests.support.ci.pipelines.release_workflow import forge, guide_block, release, servers
from tests.support.paths import ROOT

__all__ = ["forge", "servers"]  # fixtures


pytestmark = pytest.mark.timeout(1500)


def test_release_publishes_the_binary_that_the_nightly_run_tested(forge):
    """With the guide's steps and `match: digest`, the nightly's own binary is released, and another digest is not."""
    shutil.copytree(ROOT / "tests/support/bisect/tiny_mesh", ".", dirs_exist_ok=True)
    defines = "#define SILENCE_MS 300\n#define RETRY_PERCENT 0\n#define RETRY_MS 0\n#define VERSION 0\n"
    for header in ("election.h", "retries.h", "version.h"):
        Path(header).write_text(defines)
    mesh = Path("mesh.yaml").read_text()
    Path("mesh.yaml").write_text(mesh.replace("  mesh: {", "  meshd: {").replace("binary.mesh", "binary.meshd"))
    Path("chaos-gate.yaml").write_text('{version: 1, match: digest, requirements: [{id: all, scenarios: ["*"]}]}')
    assert run(["pipelines", "init", "github", "--native", install_option()]) == 0
    commit = forge.commit("Add chaos tests")
    night = forge.act("schedule", "chaos-nightly", "--job=report")
    assert night.jobs == dict.fromkeys(("start", "chaos", "report"), "success"), night.said
    digest = hashlib.sha256((forge.artifacts / "chaos-binaries-1/mesh/bin/meshd").read_bytes()).hexdigest()

    steps = guide_block("chaos-binaries")["steps"]
    released = release(forge, inputs={"digest": "tested"}, steps=steps)
    assert f"released {commit} {digest}" in released, released
    assert f"released {commit}" not in release(forge, inputs={"digest": "a" * 64}, steps=steps)
