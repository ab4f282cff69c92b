"""Tests for ``init``: its files work immediately, and nothing is overwritten."""

import json
import re
from pathlib import Path

import pytest
from jsonschema import Draft7Validator

from meshkit_chaos.authoring.packs import list_packs
from meshkit_chaos.cli.start import init
from meshkit_chaos.scenario.project.editor import read_keys
from tests.support.cli.empty_project import FILES, list_file_names, own_folder
from tests.support.run.in_process_cli import command

__all__ = ["own_folder"]  # fixtures


def test_generated_files_lint_test_and_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, golden) -> None:
    """Four commands lead from an empty directory to a verdict: init, lint, test and run."""
    made = command("init", "chaos", "--simulated")
    assert (made.code, list_file_names(tmp_path / "chaos")) == (0, FILES), made
    assert "meshkit-chaos test && meshkit-chaos run" in made.err
    monkeypatch.chdir(tmp_path / "chaos")
    linted = command("lint")
    assert (linted.code, linted.out) == (0, ""), linted.out
    assert "5 files, 0 errors, 0 warnings" in linted.err
    tested = command("test", "--strict")
    assert tested.code == 0, tested.out
    assert tested.out == golden
    assert command("run", "--out", "results").code == 0


def test_init_uses_etcd_lab_if_installed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """With the lab extra, init writes the etcd lab, which passes lint and its tests.

    Without it, init writes a simulated one.
    """
    monkeypatch.setattr(init, "lab_folder", lambda: "somewhere")
    assert command("init").code == 0
    assert "etcd-lab.yaml" in list_file_names(tmp_path)
    assert "environment: etcd-lab.yaml\n" in (tmp_path / "chaos-scenarios.yaml").read_text("utf-8")
    assert command("lint").code == 0
    assert command("test", "--strict").code == 0
    monkeypatch.setattr(init, "lab_folder", lambda: None)
    assert command("init", "other").code == 0
    assert list_file_names(tmp_path / "other") == FILES


@pytest.mark.parametrize("option", ["--simulated", *(f"--mesh={pack.name}" for pack in list_packs())])
def test_every_file_names_a_schema_that_accepts_it(option: str) -> None:
    """An editor finds the schema from the first line, and shows no error until a key is misspelt."""
    assert command("init", "chaos", option).code == 0
    for file in Path("chaos").glob("*.yaml"):
        text = file.read_text("utf-8")
        comment, _, path = text.splitlines()[0].partition("=")
        assert comment == "# yaml-language-server: $schema", file
        validator = Draft7Validator(json.loads((file.parent / path).read_text("utf-8")))
        assert [error.message for error in validator.iter_errors(read_keys(text))] == [], file
        assert not validator.is_valid(read_keys(text) | {"verison": 1})


def test_reports_repeat_the_permissions_of_the_run() -> None:
    """Without them, the command that reproduces a run would be rejected."""
    assert command("init", "--simulated").code == 0
    assert command("run", "--seed=1", "--out=out", "--allow-commands", "--env=simulated-mesh.yaml").code == 0
    assert "--env simulated-mesh.yaml --allow-commands" in Path("out/report.html").read_text("utf-8")


@pytest.mark.parametrize(("hold", "code"), [("6s", 1), ("4s", 2)])
def test_the_starter_scenario_fails_a_slow_election(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, hold: str, code: int
) -> None:
    """With a hold shorter than the limit, the restart ends the outage. That run is inconclusive."""
    monkeypatch.chdir(tmp_path)
    assert command("init", "--simulated").code == 0
    mesh, scenarios = Path("simulated-mesh.yaml"), Path("chaos-scenarios.yaml")
    mesh.write_text(re.sub(r"election: \w+", "election: 9s", mesh.read_text("utf-8")), encoding="utf-8")
    scenarios.write_text(scenarios.read_text("utf-8").replace("hold: 6s", f"hold: {hold}"), encoding="utf-8")
    ended = command("run", "--seed", "1")
    assert ended.code == code, ended.out
    assert code == 1 or "not before the fault was reverted" in " ".join(ended.out.split())
