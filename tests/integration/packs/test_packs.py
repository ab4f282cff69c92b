"""Tests that every pack from ``init --mesh`` passes lint and its scenario tests, and that its README lists its scenarios."""

import json
import re
import subprocess
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

from meshkit_chaos.authoring.packs import list_packs
from meshkit_chaos.ci.pipelines.checks.policy import find_unrun_scenarios, read_project_policy
from meshkit_chaos.scenario.project.lookup import project_or_defaults
from tests.support.run.in_process_cli import command

README_ROW = re.compile(r"^\| `([a-z0-9-]+)` \| ", re.MULTILINE)
FAILING_ROW = re.compile(r"^\| `([a-z0-9-]+)` \| fail \| ", re.MULTILINE)
SCENARIO_ID = re.compile(r"^  - id: (\S+)$", re.MULTILINE)
SMOKE_TAG = re.compile(r"^    tags: \[smoke\]$", re.MULTILINE)
LONGEST_LINE = 100
FIRST_COMMAND = "meshkit-chaos run --tag smoke"


@pytest.fixture(params=[pack.name for pack in list_packs()])
def laid_down(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The working directory after ``init --mesh NAME``."""
    monkeypatch.chdir(tmp_path)
    made = command("init", "--mesh", request.param)
    assert (made.code, made.err) == (0, f"next: {FIRST_COMMAND}\n")
    return tmp_path


def scenario_files(folder: Path) -> list[Path]:
    found = (file for file in folder.glob("chaos-scenarios*.yaml") if not file.name.endswith(".test.yaml"))
    return sorted(found, key=lambda file: file.stem)


def test_pack_files_lint_clean(laid_down: Path) -> None:
    """None of a pack's YAML files has a lint error or warning."""
    linted = command("lint", *(file.name for file in sorted(laid_down.glob("*.yaml"))))
    assert linted.code == 0, linted.out
    assert "0 errors, 0 warnings" in linted.err, linted.out


@pytest.mark.sample(1)
def test_pack_scenario_tests_pass(laid_down: Path) -> None:
    """Each scenario file has a passing test file, in which every key objective fails at least once."""
    for file in scenario_files(laid_down):
        tested = command("test", file.with_suffix(".test.yaml").name, "--strict")
        assert tested.code == 0, tested.out


def test_pack_readme_lists_each_scenario_once(laid_down: Path) -> None:
    """The README's table lists exactly the pack's scenarios in order, and its heading fits on one line of a list."""
    page = (laid_down / "README.md").read_text("utf-8")
    written = [name for file in scenario_files(laid_down) for name in SCENARIO_ID.findall(file.read_text("utf-8"))]
    assert README_ROW.findall(page) == written
    assert len(page.partition("\n")[0]) <= LONGEST_LINE


def test_pack_policy_requires_what_the_project_runs(laid_down: Path) -> None:
    """Every scenario that the policy requires is in a file that CI runs, and the other way round."""
    subprocess.run(["git", "init", "--quiet"], check=True)
    project = project_or_defaults()
    policy = read_project_policy(project)
    assert policy is not None
    assert list(find_unrun_scenarios(project, policy)) == []
    assert all(any(fnmatchcase(name, one) for one in policy.files or ("*",)) for name in project.scenarios)


def test_pack_policy_declares_the_documented_failures(laid_down: Path) -> None:
    """A scenario that CI runs has known failures if its row in the README says that it fails."""
    project = project_or_defaults()
    policy = read_project_policy(project)
    assert policy is not None
    run = {name for file in project.scenarios for name in SCENARIO_ID.findall(Path(file).read_text("utf-8"))}
    failing = FAILING_ROW.findall((laid_down / "README.md").read_text("utf-8"))
    assert {one.scenario for one in policy.known_failures} >= run.intersection(failing)


def test_one_scenario_gives_the_first_verdict(laid_down: Path) -> None:
    """Exactly one scenario, in the default file, is tagged smoke, so the first suggested command finishes quickly."""
    tagged = [file.name for file in scenario_files(laid_down) for _ in SMOKE_TAG.findall(file.read_text("utf-8"))]
    assert tagged == ["chaos-scenarios.yaml"]
    assert f"\n{FIRST_COMMAND} " in (laid_down / "README.md").read_text("utf-8")


@pytest.mark.parametrize("kind", ["attached", "compose"])
def test_base_file_fits_other_kinds_and_member_names(laid_down: Path, kind: str) -> None:
    """An environment only has to add its members and the keys of its kind, and to remove what the kind lacks."""
    (base,) = laid_down.glob("*-base.yaml")
    text = base.read_text("utf-8")
    keys = {"host": "${member.name}", "remove": re.findall(r"(?m)^(clients|drain):", text)}
    keys["levers"] = {"kill": {"do": ["true"], "undo_with": "start"}, "start": {"do": ["true"]}}
    keys["observe"] = {"up": {"command": ["true"]}}
    keys = keys if kind == "attached" else {"compose": {"files": ["compose.yaml"]}}
    ports = {name: number for number, name in enumerate(re.findall(r"member\.port\.(\w+)", text), start=7000)}
    own = {"version": 1, "extends": base.name, "name": "own", "kind": kind, "members": ["a", "b", "c"], "ports": ports}
    (laid_down / "own.yaml").write_text(json.dumps(own | keys))
    linted = command("lint", "own.yaml")
    assert linted.code == 0, linted.out
