"""Tests for the load generator example: built from source, verified, deployed with real etcd and used as a client."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest

from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.reader import read_record
from tests.support.lab.lab_runs import LabRun, Sandbox
from tests.support.paths import ROOT

pytestmark = pytest.mark.usefixtures("etcd")

EXAMPLE = ROOT / "examples/etcd-load"
_WITHIN_S = 300.0


@pytest.fixture
def example(sandbox: Sandbox) -> Path:
    """A copy of the example's YAML files and sources in the sandbox."""
    if shutil.which("cargo") is None:
        pytest.skip("needs cargo: .ci/install")
    folder = sandbox.folder / "example"
    shutil.copytree(EXAMPLE, folder, ignore=shutil.ignore_patterns("target"))
    return folder


def build(sandbox: Sandbox, example: Path) -> tuple[int, Path]:
    out = example / "native-build"
    junit = str(example / "native.xml")
    words = ("native", "build", "--env", str(example / "etcd-load.yaml"), "--out", str(out), "--junit", junit)
    code, _, _ = sandbox.command(*words, "--allow-commands", within=_WITHIN_S)
    return code, out


def run(sandbox: Sandbox, example: Path, built: Path) -> tuple[int, LabRun]:
    out = sandbox.folder / "out"
    file = str(example / "chaos-scenarios.yaml")
    words = ("run", "leader-killed-under-load", "--file", file, "--built", str(built), "--out", str(out), "--seed", "7")
    started = sandbox.start(*words, scenario="leader-killed-under-load", out=out)
    return started.ended(within=_WITHIN_S), started


@pytest.mark.punctual
def test_client_side_availability_is_evaluated(sandbox: Sandbox, example: Path) -> None:
    """The client is the native binary that was built, it notices the leader's death, and the report plots that."""
    code, built = build(sandbox, example)
    assert code == 0
    (binary,) = json.loads((built / "native-build.json").read_bytes())["binaries"]
    code, done = run(sandbox, example, built)
    assert code in (0, 2), done.said()  # a busy machine may leave it undecided, but never fail it
    (deployed,) = done.events(ev.DeployDone)
    client = next(member for member in deployed.members if member.name == "load")
    assert client.executable is not None
    assert (client.executable.binary_class, client.executable.toolchain) == ("native", "rust")
    assert client.binary_digest == client.executable.digest == binary["facts"]["digest"]
    assert done.verdict().binaries["load"] == client.binary_digest
    changes = [event.state for event in done.events(ev.IndicatorChanged) if event.indicator == "availability"]
    assert "bad" in changes
    assert changes[-1] == "good"
    assert all("load" not in event.members for event in done.events(ev.TargetResolved))
    report = (sandbox.folder / "out" / "report.html").read_text(encoding="utf-8")
    assert "availability, good if" in report
    assert f"{client.binary_digest}, native, rust, linux-x64" in report
    assert not sandbox.left()


def test_broken_build_fails_and_is_named_in_every_report(sandbox: Sandbox, example: Path) -> None:
    """A compile error makes the build exit with code 1 and fail in JUnit. A later run deploys nothing and says why."""
    source = example / "mesh-load" / "src" / "main.rs"
    source.write_text(source.read_text(encoding="utf-8") + "\nfn broken( {\n", encoding="utf-8")
    code, built = build(sandbox, example)
    assert code == 1
    assert 'failures="1"' in (example / "native.xml").read_text(encoding="utf-8")
    code, done = run(sandbox, example, built)
    assert code == 2
    verdict = json.loads((sandbox.folder / "out" / "verdict.json").read_bytes())
    assert [scenario["verdict"] for scenario in verdict["scenarios"]] == ["not-run"]
    for name in ("verdict.json", "junit.xml", "summary.md"):
        assert "the native build failed, so nothing is deployed: mesh-load" in (sandbox.folder / "out" / name).read_text(
            "utf-8"
        )
    assert not (done.folder / "journal.jsonl").exists()
    assert not sandbox.left()


def test_a_binary_swapped_after_the_build_is_not_run(sandbox: Sandbox, example: Path) -> None:
    """If another program replaces the built binary, deployment fails with both digests and nothing is left."""
    code, built = build(sandbox, example)
    assert code == 0
    target = example / "mesh-load" / "target" / "release" / "mesh-load"
    target.unlink()
    shutil.copy(shutil.which("sleep") or "", target)
    code, done = run(sandbox, example, built)
    assert code == 2
    (failed,) = [event for _, event in read_record(done.folder).of(ev.DeployFailed)]
    assert "binary mesh-load was not run: its SHA-256 is" in failed.reason
    assert not done.events(ev.FaultIntended)
    assert not sandbox.left()


def test_load_generator_unit_tests_pass(example: Path) -> None:
    """The load generator's own tests pass: schedule, failover, histogram, windows and truncated responses."""
    words = ["cargo", "test", "--locked", "--offline", "--manifest-path", "mesh-load/Cargo.toml"]
    done = subprocess.run(words, cwd=example, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "14 passed" in done.stdout
