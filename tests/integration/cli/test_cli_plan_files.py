"""Tests for the lists of the system and the test that ``plan`` shows."""

import json
import subprocess
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run

FILES = {
    "chaos-project.yaml": "{version: 1, test_inputs: [checks], stamps: [VERSION]}",
    "chaos-scenarios.yaml": """
        version: 1
        environment: mesh.yaml
        indicators: {up: {probe: {tcp: {address: "${member.host}:${member.port.main}"}}}}
        scenarios:
          - id: killed
            title: A killed member recovers
            steady_state: {for: 1s, within: 10s, indicators: [up]}
            steps: [{fault: kill, target: {count: 1}, hold: 1s}]
            objectives: [{recover: up, within: 5s}]
    """,
    "mesh.yaml": """
        version: 1
        name: mesh
        kind: process
        members: {count: 3, name: "node-${index}"}
        ports: [main]
        command: [sh, "${binary.app}/start.sh"]
        ready: {tcp: {address: "${member.host}:${member.port.main}"}}
        binaries: {app: {path: app, native: any}}
    """,
    **dict.fromkeys(("app/start.sh", "checks/read.sh", "README.md", "VERSION"), "1"),
}


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for name, text in FILES.items():
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text(text)


def test_plan_lists_the_system_the_test_and_their_uncommitted_changes(capsys: pytest.CaptureFixture[str]) -> None:
    """Documentation is in neither list, and a stamp is no change."""
    script = "git init; git add .; git -c user.name=t -c user.email=t@example.com commit -m Start"
    subprocess.run(["sh", "-ec", script], check=True, capture_output=True)
    for name in ("app/start.sh", "app/new.sh", "checks/read.sh", "README.md", "VERSION"):
        Path(name).write_text("2")
    assert run(["plan", "--format=json"]) == 0
    shown = json.loads(capsys.readouterr().out)
    assert set(shown["system"]) == {"(settings)", "(inputs)", "app/"}
    assert set(shown["test"]) == {"chaos-scenarios.yaml", "mesh.yaml", "checks/read.sh"}
    assert (shown["edited"], shown["edited_tests"]) == (["app/new.sh", "app/start.sh"], ["checks/read.sh"])
    assert run(["plan"]) == 0
    text = capsys.readouterr().out
    assert all(part in text for part in (shown["commit"][:12], "(settings), app/", "app/new.sh, app/start.sh, checks/read.sh"))


@pytest.mark.parametrize("command", ["true", "git init"])
def test_plan_lists_no_files_without_a_commit(capsys: pytest.CaptureFixture[str], command: str) -> None:
    """That holds outside a repository, and in an empty one."""
    subprocess.run(command.split(), check=True, capture_output=True)
    assert run(["plan", "--format=json"]) == 0
    assert set(json.loads(capsys.readouterr().out)) == {"plans", "cannot_run", "warnings", "notes"}
