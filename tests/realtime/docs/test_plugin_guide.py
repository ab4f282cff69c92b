"""Runs the examples of the plug-in guide and of the conformance kit as printed, and checks the schemas with plug-ins."""

import ast
import json
import os
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path
from typing import get_args

import pytest
import yaml
from jsonschema import Draft7Validator

from meshkit_chaos import conformance as kit
from meshkit_chaos import faults
from meshkit_chaos.environments.kinds.process.disk import disks_unavailable_reason
from scripts.docs import python_page as reference
from tests.support.docs.documentation import DOCS, Page
from tests.support.paths import ROOT
from tests.support.preloaded.commands import program_path

EXAMPLE = ROOT / "examples" / "plugin"
BLOCKS = [
    *(block for block in Page(DOCS / "python/plugins.md").blocks() if block.file),
    *(block for block in Page(DOCS / "development/extending.md").blocks() if block.file == "test_my_fault.py"),
]
CLUSTER = f"""
version: 1
name: web
kind: process
members: [node-1]
ports: [http]
command: [sh, -c, "date >> started; exec {sys.executable} -m http.server --bind ${{member.host}} ${{member.port.http}}"]
ready: {{http: {{url: "http://${{member.host}}:${{member.port.http}}/"}}, within: 30s}}
"""


def declare_entry_points(name, pyproject):
    """Make the working directory look as if a package with this ``pyproject.toml`` was installed there."""
    info = Path(f"{name}-1.0.dist-info")
    info.mkdir()
    (info / "METADATA").write_text(f"Metadata-Version: 2.1\nName: {name}\nVersion: 1.0\n")
    groups = tomllib.loads(pyproject)["project"]["entry-points"]
    lines = (f"[{group}]\n{key} = {value}\n" for group, points in groups.items() for key, value in points.items())
    (info / "entry_points.txt").write_text("".join(lines))


@pytest.fixture(autouse=True)
def guide(tmp_path, monkeypatch):
    """Save and install the guide's files in a new working directory."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    for block in BLOCKS:
        Path(block.file).write_text(block.text)
    declare_entry_points("guide", Path("pyproject.toml").read_text())


def run(*words, module="", code=0):
    environment = os.environ | {"PYTHONPATH": str(Path.cwd()), "MY_TOKEN": "zebra-9911"}
    done = subprocess.run(
        [*([sys.executable, "-m", module] if module else [program_path()]), *words],
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == code, done.stdout + done.stderr
    return done


def test_the_examples_import_only_public_names(monkeypatch):
    """Each name that the guide or the example package imports is in the Python reference."""
    public = {f"{module}.{name}" for module in reference.PUBLIC_MODULES for name in reference.public_names(module)}
    imported = {
        f"{node.module}.{alias.name}" if isinstance(node, ast.ImportFrom) else alias.name
        for file in (*Path().glob("*.py"), *EXAMPLE.rglob("*.py"))
        for node in ast.walk(ast.parse(file.read_text()))
        if isinstance(node, ast.ImportFrom | ast.Import)
        for alias in node.names
    }
    ours = {name for name in imported if name.startswith("meshkit_chaos")}
    assert ours
    assert ours - public - set(reference.PUBLIC_MODULES) == set()


def test_every_condition_is_public():
    """A plug-in can impose every condition that a built-in fault can."""
    assert {condition.__name__ for condition in get_args(faults.Condition)} <= set(faults.__all__)


def test_the_guides_fault_runs_and_its_channel_reports_the_result():
    """The channel's key is a plain annotation, as the guide writes it."""
    run("init", "--simulated")
    scenarios = Path("chaos-scenarios.yaml")
    scenarios.write_text(scenarios.read_text().replace("fault: kill", "fault: stutter"))
    run("run", "--seed=1", "--out=out")
    Path("chaos-notify.yaml").write_text(
        "{version: 1, project: a, routes: [{id: all, to: [own]}], channels: [{id: own, signed-log: {key: {env: MY_TOKEN}}}]}"
    )
    run("notify", "send", "out", "--wait=0s")
    signature, title = Path("own.log").read_text().splitlines()[0].split(" ", 1)
    assert (len(signature), bool(title)) == (64, True)


def test_the_guides_fault_passes_the_conformance_kit():
    """The test file is the one in "Extend the project"."""
    Path("my-cluster.yaml").write_text(CLUSTER)
    assert "4 passed" in run("test_my_fault.py", module="pytest").stdout


@pytest.mark.skipif(bool(disks_unavailable_reason()), reason="needs root and loop devices")
def test_the_kit_deploys_the_disks_that_a_power_loss_needs():
    """An ordinary disk would reject the injection."""
    Path("my-cluster.yaml").write_text(f"{CLUSTER}disk: 32mb\n")
    case = kit.Case(open=kit.deploying(Path("my-cluster.yaml")), fault=faults.CATALOGUE["power-loss"])
    (check,) = (check for check in kit.checks(case) if check.name == "it is seen to bite")
    kit.hold(check, case)


@pytest.mark.parametrize(
    ("file_type", "file", "word"),
    [
        ("scenarios", "chaos-scenarios.yaml", "hung-restart"),
        ("environment", "web.yaml", "greeting"),
        ("notify", "chaos-notify.yaml", "path"),
    ],
)
def test_the_schemas_include_working_plugins(file_type, file, word):
    """A plug-in's names are accepted unless they are misspelt. A broken plug-in is left out, with a warning."""
    shutil.copytree(EXAMPLE / "chaos_example", "chaos_example")
    declare_entry_points("example", (EXAMPLE / "pyproject.toml").read_text())
    broken = (
        f'[project.entry-points."meshkit_chaos.{group}"]\nlost = "gone"\n' for group in ("faults", "environments", "channels")
    )
    declare_entry_points("broken", "".join(broken))
    done = run("schema", file_type)
    assert "'lost' of broken 1.0" in done.stderr
    Draft7Validator.check_schema(schema := json.loads(done.stdout))
    text = (EXAMPLE / "demo" / file).read_text()
    assert [Draft7Validator(schema).is_valid(yaml.safe_load(text.replace(word, new))) for new in (word, f"{word}x")] == [
        True,
        False,
    ]
