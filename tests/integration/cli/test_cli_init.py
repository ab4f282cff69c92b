"""Tests for ``init``: its files work immediately, and nothing is overwritten."""

import json
import re
from pathlib import Path

import pytest
from jsonschema import Draft7Validator

from meshkit_chaos.authoring.packs import list_packs
from meshkit_chaos.cli.start import init
from meshkit_chaos.scenario.project.editor import read_keys
from tests.support.run.in_process_cli import command

FILES = [
    "README.md",
    "chaos-gate.yaml",
    "chaos-project.yaml",
    "chaos-scenarios.test.yaml",
    "chaos-scenarios.yaml",
    "simulated-mesh.yaml",
]


@pytest.fixture(autouse=True)
def own_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Give each test its own working directory and state directory."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    monkeypatch.chdir(tmp_path)
    return tmp_path


def list_file_names(folder: Path) -> list[str]:
    return sorted(path.name for path in folder.iterdir() if path.name != ".chaos-schemas")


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


@pytest.mark.parametrize("taken", FILES[3:])
def test_nothing_is_overwritten(tmp_path: Path, taken: str) -> None:
    """If one file already exists, init names it and writes nothing."""
    (tmp_path / taken).write_text("mine", encoding="utf-8")
    ended = command("init", "--simulated")
    assert ended.code == 4
    assert taken in ended.err
    assert list_file_names(tmp_path) == [taken]
    assert (tmp_path / taken).read_text("utf-8") == "mine"


def test_all_conflicting_files_are_listed(tmp_path: Path) -> None:
    """A second init names every file that it would have written."""
    command("init", "--simulated")
    ended = command("init", "--simulated")
    assert ended.code == 4
    assert all(name in ended.err for name in FILES[3:])


def test_existing_readme_is_kept(tmp_path: Path) -> None:
    """An existing README is kept and is not a conflict, because repositories usually have one."""
    (tmp_path / "README.md").write_text("mine", encoding="utf-8")
    assert command("init", "--simulated").code == 0
    assert (tmp_path / "README.md").read_text("utf-8") == "mine"


def test_the_readme_has_three_lines(tmp_path: Path) -> None:
    """The README describes the generated files in three lines."""
    assert command("init", "--simulated").code == 0
    text = (tmp_path / "README.md").read_text("utf-8")
    assert text.count("\n") == 3
    assert "simulated-mesh.yaml" in text


def test_unusable_target_directory_is_rejected(tmp_path: Path) -> None:
    """A target that is a file, or is below a file, is a usage error."""
    (tmp_path / "file").write_text("", encoding="utf-8")
    assert command("init", "file").code == 4
    assert command("init", "file/below").code == 4


def test_init_as_json(tmp_path: Path) -> None:
    """The JSON output lists the written paths."""
    ended = command("init", "--simulated", "--format", "json")
    assert sorted(ended.data) == FILES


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


def test_an_existing_schema_is_kept() -> None:
    """A second ``init`` in a directory overwrites no schema, and adds the missing ones."""
    Path(".chaos-schemas").mkdir()
    Path(".chaos-schemas/scenarios.json").write_text("{}")
    assert command("init", "--simulated").code == 0
    assert (Path(".chaos-schemas/scenarios.json").read_text(), Path(".chaos-schemas/tests.json").exists()) == ("{}", True)


def test_mesh_option_without_name_lists_packs(tmp_path: Path) -> None:
    """``--mesh`` without a name lists the available packs and writes nothing."""
    listed = command("init", "--mesh")
    assert listed.code == 0
    assert re.search(r"^meshkit +\w", listed.out, re.MULTILINE)
    assert list_file_names(tmp_path) == []
    assert "meshkit" in [one["name"] for one in command("init", "--mesh", "--format", "json").data]


def test_unknown_pack_is_rejected_with_suggestions(tmp_path: Path, golden) -> None:
    """An unknown name exits with code 4, lists the packs and suggests the closest one."""
    ended = command("init", "--mesh", "meshkitt")
    assert ended.code == 4
    assert ended.err == golden
    assert "meshkit: " in ended.err
    assert list_file_names(tmp_path) == []
    assert command("init", "--mesh", "meshkit", "--simulated").code == 4


def test_a_pack_overwrites_nothing(tmp_path: Path) -> None:
    """If one file already exists, no file of the pack is written."""
    (tmp_path / "meshkit.yaml").write_text("mine", encoding="utf-8")
    ended = command("init", "--mesh", "meshkit")
    assert ended.code == 4
    assert "meshkit.yaml" in ended.err
    assert list_file_names(tmp_path) == ["meshkit.yaml"]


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


@pytest.mark.parametrize("name", ["chaos-gate.yaml", "chaos-project.yaml"])
@pytest.mark.parametrize("option", ["--simulated", "--mesh=etcd"])
def test_an_existing_policy_or_project_file_is_kept(tmp_path, name, option):
    """A team may write either before it runs `init`."""
    (tmp_path / name).write_text("mine")
    assert (command("init", option).code, (tmp_path / name).read_text()) == (0, "mine")
