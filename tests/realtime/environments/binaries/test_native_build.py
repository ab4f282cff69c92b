"""Tests for ``native build`` and ``native compare``: build output is verified, and any problem fails the pipeline."""

import re
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

import pytest
from junitparser import JUnitXml

from meshkit_chaos.cli.app import run
from meshkit_chaos.environments.binaries.verification import host_platform
from tests.support.environments.binaries.buildable_project import GOOD_BUILD, Project, project

__all__ = ["project"]  # fixtures


pytestmark = pytest.mark.skipif(host_platform() != "linux-x64", reason="needs Linux on x86-64: the programs are made for it")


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
