"""Tests of ``notify listen``, ``notify init``, and this project's own routes file."""

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import httpx2
import pytest

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.cli.app import run
from meshkit_chaos.notify.routes.loader import load_routing
from meshkit_chaos.notify.signing import HEADER, signature
from tests.support.paths import ROOT

SECRET = "only-for-this-test"
ROUTES = """\
version: 1
project: MeshKit
channels:
  - id: own
    webhook: {url: {env: CHAOS_WEBHOOK}, secret: {env: CHAOS_WEBHOOK_SECRET}}
routes:
  - {id: everything, to: [own]}
"""


@contextmanager
def start_listener(folder: Path, *words: str) -> Iterator[tuple[str, subprocess.Popen[str]]]:
    """Run ``notify listen`` in a subprocess, and yield its URL and the process, which is always killed afterwards."""
    address = folder / "address.txt"
    process = subprocess.Popen(
        [sys.executable, "-m", "meshkit_chaos", "notify", "listen", "own", "--address", str(address), *words],
        cwd=folder,
        env={**os.environ, "CHAOS_WEBHOOK_SECRET": SECRET},
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    try:
        assert process.stderr is not None
        assert process.stderr.readline().startswith("listening on http://127.0.0.1:")
        yield address.read_text().strip(), process
    finally:
        process.kill()
        process.communicate(timeout=300)


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "chaos-notify.yaml").write_text(ROUTES)
    return tmp_path


def test_listen_prints_only_correctly_signed_messages(folder: Path, monkeypatch: pytest.MonkeyPatch, golden) -> None:
    """A test message is printed once. Requests that are unsigned or signed with another secret are rejected."""
    with start_listener(folder, "--count", "1") as (address, process):
        for header in ("", signature("another", b"{}", at_s=SystemClock().wall_ns() // 10**9)):
            assert httpx2.post(address, content=b"{}", headers={HEADER: header}, trust_env=False).status_code == 401
        monkeypatch.setenv("CHAOS_WEBHOOK", address)
        monkeypatch.setenv("CHAOS_WEBHOOK_SECRET", SECRET)
        assert run(["notify", "test", "own"]) == 0
        out, err = process.communicate(timeout=300)
        assert process.returncode == 0
    assert out == golden
    assert err.count("rejected a POST") == 2
    assert SECRET not in out + err


def test_init_writes_a_routes_file_that_passes_lint(tmp_path: Path) -> None:
    """The routes file that ``notify init`` writes loads without errors or warnings."""
    assert run(["notify", "init", str(tmp_path)]) == 0
    loaded = load_routing((tmp_path / "chaos-notify.yaml").read_bytes(), path="chaos-notify.yaml")
    assert loaded.value is not None
    assert loaded.problems == ()


def test_own_routes_file_has_only_the_expected_warning() -> None:
    """This project's routes file sends only to GitHub issues, which causes warning MC407 and nothing else."""
    loaded = load_routing((ROOT / "chaos-notify.yaml").read_bytes(), path="chaos-notify.yaml")
    assert loaded.value is not None
    assert {problem.rule for problem in loaded.problems} == {"MC407"}


def test_preview_outside_a_workflow_uses_a_placeholder_repository(
    folder: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """Outside GitHub Actions the repository is unknown, so the preview shows a placeholder for its name."""
    monkeypatch.delenv("GITHUB_REPOSITORY", raising=False)
    monkeypatch.delenv("GITHUB_API_URL", raising=False)
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(folder / "state"))
    (folder / "chaos-notify.yaml").write_text((ROOT / "chaos-notify.yaml").read_text())
    source = ROOT / "src/meshkit_chaos"
    text = (source / "demo/chaos-scenarios.yaml").read_text().replace("within: 5s}", "within: 500ms}", 1)
    (folder / "chaos-scenarios.yaml").write_text(text)
    words = ["--env", str(source / "starter/simulated-mesh.yaml"), "--seed", "1", "--out", "night", "leader-killed"]
    assert run(["run", *words, "--subject", "trigger=nightly"]) == 1
    capsys.readouterr()
    assert run(["notify", "preview", "night"]) == 0
    assert "POST https://api.github.com/repos/OWNER/NAME/issues" in capsys.readouterr().out
