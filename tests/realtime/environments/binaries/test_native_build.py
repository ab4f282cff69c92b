"""Tests for ``native build`` and ``native compare``: build output is verified, and any problem fails the pipeline."""

import json
import os
import re
import subprocess
import sys
import textwrap
import time
from pathlib import Path
from typing import Any

import pytest
from junitparser import JUnitXml

from meshkit_chaos.cli.app import run
from meshkit_chaos.environments.binaries.build import build_variables
from meshkit_chaos.environments.binaries.build_report import read_report
from meshkit_chaos.environments.binaries.verification import host_platform
from tests.support.environments.binaries.synthetic_executables import elf

pytestmark = pytest.mark.skipif(host_platform() != "linux-x64", reason="needs Linux on x86-64: the programs are made for it")


GOOD_BUILD = "import shutil; shutil.copy('made', 'mesh')"


class Project:
    """A directory with an environment file and the executable that its build produces."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        (folder / "made").write_bytes(elf())

    def write(self, script: str, more: str = "") -> Path:
        file = self.folder / "mesh.yaml"
        build = json.dumps([sys.executable, "-c", script])
        file.write_text(
            textwrap.dedent("""\
            version: 1
            name: mesh
            kind: process
            members: {count: 1, name: "mesh-${index}"}
            command: ["${binary.mesh}"]
            binaries:
              mesh:
                path: mesh
            """)
            + f"    build: {build}\n"
            + textwrap.indent(more, "    ")
        )
        return file

    def build(self, script: str, more: str = "", *, allow: bool = True) -> tuple[int, dict[str, Any]]:
        file = self.write(script, more)
        out = self.folder / "built"
        command = ["native", "build", "--env", str(file), "--out", str(out), "--junit", str(self.folder / "junit.xml")]
        code = run([*command, *(["--allow-commands"] if allow else [])])
        result = out / "native-build.json"
        return code, json.loads(result.read_bytes()) if result.exists() else {}


@pytest.fixture
def project(tmp_path: Path) -> Project:
    return Project(tmp_path)


def test_a_build_is_run_verified_and_recorded(project: Project) -> None:
    """A good build exits with code 0 and writes the binary's facts, its log and a passing JUnit case."""
    code, result = project.build("print('compiling'); " + GOOD_BUILD)
    assert code == 0
    (binary,) = result["binaries"]
    assert (result["ok"], binary["ok"], binary["facts"]["class"], binary["unchanged"]) == (True, True, "native", False)
    assert (project.folder / "built" / "mesh.log").read_text() == "compiling\n"
    suite = next(iter(JUnitXml.fromfile(str(project.folder / "junit.xml"))))
    assert (suite.tests, suite.failures, suite.errors) == (1, 0, 0)


@pytest.mark.parametrize(
    ("script", "more", "problem"),
    [
        ("import sys; print('undefined symbol'); sys.exit(3)", "", "exited with code 3; last output: undefined symbol"),
        ("import os; os.kill(os.getpid(), 9)", "", "killed by signal 9"),
        ("pass", "", "the build did not produce its output"),
        ("open('mesh', 'w').write('#!/bin/sh')", "", "a script, run by /bin/sh"),
        (GOOD_BUILD, "digest: sha256:" + "0" * 64, "expected 0000"),
        (GOOD_BUILD, "runtime: linux-arm64", "it is for linux-x64, expected linux-arm64"),
        (GOOD_BUILD, "folder: nowhere", "the build cannot be run"),
        ("print('x.cs: warning IL2026: trimmed'); " + GOOD_BUILD, "forbid_output: [warning IL]", "warning IL2026"),
        ("import time; time.sleep(60)", "timeout: 300ms", "did not finish within 300ms and was killed"),
        (
            r"print('\x1b[1m\x1b[33mwarning\x1b[0m\x1b[1m: unused variable'); " + GOOD_BUILD,
            'forbid_output: ["warning:"]',
            "build's output contains forbidden text: warning: unused variable",
        ),
        ("print('x' * 65_530 + 'warning: unused'); " + GOOD_BUILD, 'forbid_output: ["warning:"]', "forbidden text: xxx"),
        (GOOD_BUILD, "sbom: missing.json", "the build did not produce its output"),
    ],
)
def test_any_build_problem_fails_the_build(project: Project, script: str, more: str, problem: str) -> None:
    """The build exits with code 1, and both the result and the JUnit case give the reason."""
    code, result = project.build(script, more)
    (binary,) = result["binaries"]
    assert (code, result["ok"], binary["ok"]) == (1, False, False)
    assert any(problem in told for told in binary["problems"]), binary["problems"]
    suite = next(iter(JUnitXml.fromfile(str(project.folder / "junit.xml"))))
    assert suite.failures == 1
    assert problem in next(iter(suite)).result[0].text


def test_build_summary_uses_the_singular_for_one_binary(project: Project, capsys: pytest.CaptureFixture[str]) -> None:
    """The summary shows the platform, and uses the singular for one binary or one command."""
    assert project.build(GOOD_BUILD)[0] == 0
    stdout = capsys.readouterr().out
    assert re.search(r"^  native, linux-x64, \d+ bytes, SHA-256 [0-9a-f]{64}$", stdout, re.MULTILINE), stdout
    assert stdout.rstrip().endswith("1 of 1 binary is valid for environment mesh")
    assert project.build(GOOD_BUILD, allow=False)[0] == 2
    assert "the files contain 1 command that you have not allowed to run" in capsys.readouterr().err


def test_a_build_runs_only_where_commands_are_allowed(project: Project, capsys: pytest.CaptureFixture[str]) -> None:
    """Without permission, the build command is shown and nothing is run or written."""
    code, result = project.build(GOOD_BUILD, allow=False)
    assert (code, result) == (2, {})
    assert not (project.folder / "mesh").exists()
    assert "build of mesh" in capsys.readouterr().err


def test_earlier_build_result_is_not_reused(project: Project) -> None:
    """Each build replaces the earlier result, and reports whether it left the binary unchanged."""
    project.build(GOOD_BUILD)
    assert project.build(GOOD_BUILD)[1]["binaries"][0]["unchanged"] is True
    assert project.build("raise SystemExit(1)")[1]["ok"] is False


def test_build_leaves_no_child_process_running(project: Project) -> None:
    """A child process that the build leaves running is killed when the build ends."""
    script = (
        "import subprocess, sys; print(subprocess.Popen([sys.executable, '-c', 'import time; time.sleep(60)']).pid); "
        + GOOD_BUILD
    )
    assert project.build(script)[0] == 0
    assert is_gone(int((project.folder / "built" / "mesh.log").read_text()))


def test_a_signal_ends_the_build_and_leaves_no_result(project: Project) -> None:
    """SIGTERM kills the build, the exit code is 2, and no result file is left."""
    log, begun = project.folder / "built" / "mesh.log", project.folder / "begun"
    file = project.write(f"import os, time; print(os.getpid(), flush=True); open('{begun}', 'w'); time.sleep(60)")
    words = ["native", "build", "--env", str(file), "--out", str(log.parent), "--allow-commands"]
    with subprocess.Popen([sys.executable, "-P", "-m", "meshkit_chaos", *words], stderr=subprocess.DEVNULL) as process:
        until = time.monotonic() + 30
        while not begun.exists():
            assert time.monotonic() < until, "the build did not begin"
            time.sleep(0.01)
        process.terminate()
        assert process.wait(timeout=300) == 2
    assert is_gone(int(log.read_text()))
    assert not (log.parent / "native-build.json").exists()


def is_gone(pid: int) -> bool:
    """Return whether the process exits within two seconds."""
    for _ in range(200):
        stat = Path(f"/proc/{pid}/stat")
        if not stat.exists() or stat.read_text().rpartition(")")[2].split()[0] in "ZX":
            return True
        time.sleep(0.01)
    return False


def test_a_build_sees_what_compilers_need_and_no_tokens() -> None:
    """A build inherits compiler variables, but gets a token only if the environment file names it."""
    seen = {"PATH": "/bin", "CARGO_HOME": "/c", "GITHUB_TOKEN": "t", "NUGET_TOKEN": "n"}
    assert build_variables(seen, ("NUGET_TOKEN",)) == {"PATH": "/bin", "CARGO_HOME": "/c", "NUGET_TOKEN": "n"}
    assert build_variables({}, ()) == {"PATH": os.defpath}


@pytest.mark.parametrize(
    "damage",
    [lambda text: "", lambda text: text[: len(text) // 2], lambda text: text.replace('"problems": []', '"problems": ["x"]')],
    ids=["empty", "cut", "contradicting"],
)
def test_damaged_build_result_is_rejected(project: Project, damage: Any) -> None:
    """A result file that is empty, truncated or marked ok despite listing problems is rejected as invalid."""
    project.build(GOOD_BUILD)
    file = project.folder / "built" / "native-build.json"
    file.write_text(damage(file.read_text()))
    assert run(["native", "compare", str(file), str(file)]) == 4


def test_compare_reports_growth_and_new_libraries(project: Project, capsys: pytest.CaptureFixture[str], golden) -> None:
    """Both size growth and new libraries are reported, and growth over the limit gives exit code 1."""
    then, now = project.folder / "then", project.folder / "now"
    then.write_bytes(elf())
    now.write_bytes(elf(linked=("libssl.so.3",), loader="/lib64/ld-linux-x86-64.so.2", body=bytes(1000)))
    assert run(["native", "compare", str(then), str(now)]) == 0
    out = capsys.readouterr().out
    assert out == golden
    assert "static yes → no" in out
    assert run(["native", "compare", str(then), str(now), "--max-growth", "5%"]) == 1
    assert run(["native", "compare", str(then), str(then)]) == 0


def test_compare_fails_if_binary_is_no_longer_native(project: Project) -> None:
    """A native program that now embeds an interpreter fails the comparison, whatever its size."""
    then, now = project.folder / "then", project.folder / "now"
    then.write_bytes(elf())
    now.write_bytes(elf(sections={".PyRuntime": b"\0"}))
    assert run(["native", "compare", str(then), str(now)]) == 1


def test_an_environment_without_binaries_has_nothing_to_build(tmp_path: Path) -> None:
    """Having nothing to build is a usage error, never a successful build."""
    file = tmp_path / "mesh.yaml"
    file.write_text('version: 1\nname: mesh\nkind: process\nmembers: {count: 1, name: "m-${index}"}\ncommand: [sleep, "9"]\n')
    assert run(["native", "build", "--env", str(file), "--allow-commands"]) == 4


def test_ok_report_without_binaries_is_rejected() -> None:
    """A build result that is marked ok but lists no binary is rejected."""
    with pytest.raises(Exception, match="failed"):
        read_report(
            b'{"document":"native-build","schema":1,"environment":"e","environment_digest":"","platform":"linux-x64","tool":"0",'
            b'"ok":true,"binaries":[]}',
            path="x",
        )
