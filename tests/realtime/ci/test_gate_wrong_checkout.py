"""Tests that a run proves nothing about a build if it uses the files or binaries of another commit."""

import contextlib
import shlex
import subprocess
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import CannotRun
from meshkit_chaos.cli.app import run
from meshkit_chaos.run.builds.native import pin_built_binaries
from meshkit_chaos.scenario.input_files import load_environment_file
from tests.support.ci.gate_commands import follow, record

ENVIRONMENT = """\
version: 1
name: lab
kind: process
members: [a]
binaries: {server: {path: ./chaos-bin/server, build: [gcc, -o, chaos-bin/server, server.c]}}
command: ["${binary.server}", "${environment.dir}/server.conf"]
"""
SCENARIOS = """\
version: 1
environment: lab.yaml
indicators: {up: {probe: {command: ["true"], every: 1s}}}
scenarios:
  - id: killed
    title: A member is killed
    steady_state: {for: 3s, indicators: [up]}
    steps: [{fault: kill, target: {names: [a]}, hold: 4s}]
    objectives: [{stay: up, during: hold}]
"""


@pytest.fixture
def build(team):
    """The commit of a real server that is built from source, and has a configuration file."""
    Path("lab.yaml").write_text(ENVIRONMENT)
    Path("chaos-scenarios.yaml").write_text(SCENARIOS)
    Path("server.c").write_text("#include <unistd.h>\nint main(void) { return pause(); }\n")
    Path("server.conf").write_text("timeout 1\n")
    Path("chaos-bin").mkdir()
    Path("chaos-bin/.keep").touch()  # a new checkout needs the directory too
    team.git("add", "--force", "chaos-bin/.keep")
    return team.push()


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("changed", "built_in", "ran_in", "opens"),
    [
        ("server.c", "main", "main", False),
        ("server.c", "main", "main~1", False),
        ("server.c", "main~1", "main~1", True),
        ("server.conf", "main~1", "main", False),
        ("chaos-gate.yaml", "main", "main", True),
    ],
)
def test_a_pass_needs_the_builds_own_binaries_and_files(team, gate, build, changed, built_in, ran_in, opens):
    """Main has changed one file since the build."""
    Path(changed).write_text(Path(changed).read_text() + "\n")
    team.push()
    team.git("checkout", "--quiet", built_in)
    assert run(shlex.split("native build --env=lab.yaml --allow-commands --out=chaos-build")) == 0
    team.git("checkout", "--quiet", ran_in)
    assert record(f"run --allow-commands --built=chaos-build --subject=commit={build}") == 0
    assert gate(build)["open"] is opens


def test_an_equal_environment_file_in_another_directory_is_another_system(team, gate, build):
    """A branch points the scenario at a copy, whose paths name other files."""
    for name in ("lab.yaml", "server.c", "server.conf"):
        Path("dev/chaos-bin").mkdir(parents=True, exist_ok=True)
        Path("dev", name).write_text(Path(name).read_text())
    team.edit("chaos-scenarios.yaml", "lab.yaml", "dev/lab.yaml")
    assert team.push("feature") != build
    assert run(shlex.split("native build --env=dev/lab.yaml --allow-commands --out=chaos-build")) == 0
    assert (record("run --allow-commands --subject=commit=HEAD"), gate()["open"]) == (0, False)


def test_a_given_build_is_built_from_its_own_source(team, gate, build):
    """Main no longer compiles. A pass with a binary of unknown origin does not count, but the suggested command does."""
    subprocess.run(["gcc", "-o", "chaos-bin/server", "server.c"], check=True)
    assert record(f"run --allow-commands --subject=commit={build}") == 0
    assert "binaries whose commit is unknown" in gate(build)["items"][0]["sentence"]
    Path("chaos-bin/server").unlink()
    Path("server.c").write_text("broken")
    team.push()
    assert (follow(gate(build)), gate(build)["open"]) == (0, True)


def test_a_given_build_does_not_borrow_the_checkouts_binary(team, capsys):
    """No command builds it, so it may be of any commit."""
    Path("lab.yaml").write_text(ENVIRONMENT.replace(", build: [gcc, -o, chaos-bin/server, server.c]", ""))
    Path("chaos-scenarios.yaml").write_text(SCENARIOS)
    build = team.push()
    team.push()
    assert run(["run", "--allow-commands", f"--build={build}", "--policy-ref=origin/main"]) == 2
    assert "does not have the binary chaos-bin/server" in " ".join(capsys.readouterr().err.split())


@pytest.mark.sample(2)
@pytest.mark.usefixtures("build")
@pytest.mark.parametrize(
    ("old", "new", "accepted"), [("gcc,", "gcc, -O2,", False), ("[gcc,", "[cc,", False), ("[a]", "[a, b]", True)]
)
def test_a_build_serves_another_environment_only_with_the_same_command(old, new, accepted):
    """Both environments expect their binary at the same path."""
    Path("other.yaml").write_text(ENVIRONMENT.replace("name: lab", "name: other").replace(old, new))
    assert run(shlex.split("native build --env=lab.yaml --allow-commands --out=chaos-build")) == 0
    with contextlib.nullcontext() if accepted else pytest.raises(CannotRun, match="with another command"):
        assert pin_built_binaries(load_environment_file(Path("other.yaml")), Path("chaos-build")).binaries["server"].digest


@pytest.mark.usefixtures("build")
def test_environments_with_the_same_file_name_keep_both_binaries(team):
    """A release needs every binary that was tested."""
    Path("fast/chaos-bin").mkdir(parents=True)
    Path("fast/lab.yaml").write_text(ENVIRONMENT.replace("name: lab", "name: fast").replace(" server.c", " -O2, ../server.c"))
    Path("chaos-project.yaml").write_text("version: 1\nenvironments: [lab.yaml, fast/lab.yaml]\n")
    team.push()
    run(shlex.split("ci run --native --allow-commands"))
    assert len({path.read_bytes() for path in Path("chaos-binaries").glob("*/bin/server")}) == 2
