"""Tests for builds that are directories: their digest, their copies, and members that run from them."""

import json
import shutil
import subprocess
from pathlib import Path

import pytest

from meshkit_chaos.base.errors import EnvironmentProblem
from meshkit_chaos.ci.jobs.workspace import _keep_copy
from meshkit_chaos.cli.app import run
from meshkit_chaos.cli.release.gate_options import parse_subject
from meshkit_chaos.environments.binaries import directories
from meshkit_chaos.environments.binaries.verified_copy import copy_and_verify, require_unchanged_copy
from meshkit_chaos.gate.check import file_sha256
from meshkit_chaos.scenario.environment.model import BinaryDescription
from meshkit_chaos.verdict.journal.executables import BinaryFacts
from tests.support.paths import SUPPORT

APP, COPY = Path("app"), Path("copies/app")
COMMAND = 'command: [python3, "${binary.app}/server.py"'


def shell(script: str) -> None:
    subprocess.run(["sh", "-ec", script], check=True)


def install(**settings: object) -> BinaryFacts:
    return copy_and_verify(APP, COPY, **{"name": "app", "requirement": "any", "runtime": "", **settings})


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Work in a copy of the Python project, whose `app` has links of every kind."""
    monkeypatch.chdir(shutil.copytree(SUPPORT / "bisect/python_project", tmp_path / "a project"))
    shell(
        "git init -q; git add .; mkdir shared; echo 1 > shared/a; ln -s ../app shared/back; cd app; ln -s ../shared shared;"
        'ln -s server.py alias; ln -s "$PWD/server.py" absolute; ln -s /bin/sh sh; ln -s loop loop; ln -s . self'
    )


@pytest.mark.parametrize(
    ("change", "differs"),
    [
        ("echo >> server.py", True),
        ("chmod +x server.py", True),
        ("mv restart_rules.py rules.py", True),
        ("touch .hidden", True),
        ("ln -sf restart_rules.py alias", True),
        ("echo 2 > ../shared/a", True),
        ("touch server.py; chmod 600 server.py; mkdir empty; mkfifo pipe", False),
        ("mkdir -p __pycache__ chaos-history out/1; touch __pycache__/a chaos-history/a out/1/invocation.jsonl", False),
        ("touch chaos-gate.log.jsonl", False),
        ("echo '*.log' > ../.gitignore; touch a.log", False),
    ],
)
def test_digest_covers_the_content(change: str, differs: bool) -> None:
    """Names, bytes, executable bits and links count. A copy has the same digest, and its links work without the original."""
    before = file_sha256(APP)
    shell(f"cd app; {change}")
    assert (file_sha256(APP) != before) is differs
    assert install(is_source=True).digest == file_sha256(APP)
    shell("rm -r app shared; cd copies/app; cat shared/a shared/back/alias absolute self/sh > /dev/null")


def test_ignored_files_count_if_a_command_builds_the_directory() -> None:
    """Installed packages are build output, and the archive that CI keeps has the digest that the gate expects."""
    shell("echo node_modules > .gitignore; mkdir app/node_modules kept; touch app/node_modules/a.js")
    facts = install()
    assert (COPY / "node_modules/a.js").exists()
    archive = _keep_copy(facts, Path("kept/app"), BinaryDescription(name="app", path=facts.path, build=("make",)))
    shell(f"tar -xf {archive} -C kept")
    assert parse_subject((), ("kept/app",)).digests == (facts.digest,)


@pytest.mark.parametrize("change", ["chmod u+w server.py; echo >> server.py", "rm -f server.py"])
def test_members_may_add_files_but_not_change_them(change: str) -> None:
    """The error names the changed file."""
    facts = install()
    (COPY / "cache").touch()
    require_unchanged_copy(COPY, facts, name="app")
    shell(f"cd {COPY}; {change}")
    with pytest.raises(EnvironmentProblem, match=r"server\.py was changed"):
        require_unchanged_copy(COPY, facts, name="app")


@pytest.mark.parametrize(
    ("programs", "problem"),
    [([], "native: any"), (["sh", "server.py"], "server.py: "), ([""], "name a program"), (["gone"], ": app/gone cannot")],
)
def test_programs_in_a_directory_must_be_native(programs: list[str], problem: str) -> None:
    """With the default requirement, every program that a command executes is verified."""
    with pytest.raises(EnvironmentProblem, match=problem):
        install(requirement="required", programs=programs)
    shutil.rmtree(COPY.parent)
    assert install(requirement="required", programs=["sh"]).binary_class == "native"


def test_large_directory_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    """The error states the limit."""
    monkeypatch.setattr(directories, "MAX_ENTRIES", 2)
    with pytest.raises(EnvironmentProblem, match="at most 2 files"):
        install()


@pytest.mark.parametrize(
    "command",
    [
        COMMAND,
        pytest.param('env: {PYTHONPATH: "${binary.app}"}\ncommand: [python3, -m, server', marks=pytest.mark.nightly),
        pytest.param('command: ["${binary.app}/start"', marks=pytest.mark.nightly),
    ],
)
def test_run_records_the_digest_of_the_directory(command: str) -> None:
    """A member restarts from the copy, and the result identifies the build and not the interpreter."""
    shell("""printf '#!/bin/sh\\nexec python3 "${0%%/*}/server.py" "$@"' > app/start; chmod +x app/start""")
    file = Path("chaos/mesh.yaml")
    file.write_text(file.read_text().replace(COMMAND, command))
    assert run(["native", "build", "--env", str(file)]) == 0
    run(["run", "--file", "chaos/chaos-scenarios.yaml", "--built", "native-build", "--out", "out", "--allow-commands"])
    verdict = json.loads(next(Path("out/runs").rglob("verdict.json")).read_text())
    assert (verdict["outcome"], verdict["environment"]) == ("completed", "clean")
    assert verdict["binaries"] == {"node-1": file_sha256(APP)}
