"""Tests what `pipelines publish` writes for the results of a run."""

from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from tests.support.paths import ROOT

SIMULATED = ROOT / "src/meshkit_chaos/starter/simulated-mesh.yaml"
SCENARIOS = ROOT / "src/meshkit_chaos/demo/chaos-scenarios.yaml"


def test_publish_writes_summary_and_exits_with_verdict(
    own_state: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """The exit code is 0 for a pass, 1 for a missed objective and 2 if there is no record."""
    page = own_state / "page.md"
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", str(page))
    options = ["--file", str(SCENARIOS), "--env", str(SIMULATED), "--seed", "1"]
    assert run(["run", "leader-paused", *options, "--out", "good"]) == 0
    capsys.readouterr()
    assert run(["pipelines", "publish", "good", "--to", "github"]) == 0
    assert capsys.readouterr().out == ""
    assert "Pass" in page.read_text()
    assert run(["run", "leader-back-in-half-a-second", *options, "--out", "bad"]) == 1
    capsys.readouterr()
    assert run(["pipelines", "publish", "bad", "--to", "azure"]) == 1
    printed = capsys.readouterr().out
    assert "type=error]Fail: leader-back-in-half-a-second" in printed
    assert f"##vso[task.uploadsummary]{own_state / 'bad' / 'summary.md'}" in printed
    assert run(["pipelines", "publish", "nothing", "--to", "github"]) == 2
