"""Tests for ``native build`` and ``native compare``: build output is verified, and any problem fails the pipeline."""

import os
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from meshkit_chaos.environments.binaries.build import build_variables
from meshkit_chaos.environments.binaries.build_report import read_report
from meshkit_chaos.environments.binaries.verification import host_platform
from tests.support.environments.binaries.buildable_project import GOOD_BUILD, Project, project
from tests.support.environments.binaries.synthetic_executables import elf

__all__ = ["project"]  # fixtures


pytestmark = pytest.mark.skipif(host_platform() != "linux-x64", reason="needs Linux on x86-64: the programs are made for it")


def test_a_build_runs_only_where_commands_are_allowed(project: Project, capsys: pytest.CaptureFixture[str]) -> None:
    """Without permission, the build command is shown and nothing is run or written."""
    code, result = project.build(GOOD_BUILD, allow=False)
    assert (code, result) == (2, {})
    assert not (project.folder / "mesh").exists()
    assert "build of mesh" in capsys.readouterr().err


def test_a_build_sees_what_compilers_need_and_no_tokens() -> None:
    """A build inherits compiler variables, but gets a token only if the environment file names it."""
    seen = {"PATH": "/bin", "CARGO_HOME": "/c", "GITHUB_TOKEN": "t", "NUGET_TOKEN": "n"}
    assert build_variables(seen, ("NUGET_TOKEN",)) == {"PATH": "/bin", "CARGO_HOME": "/c", "NUGET_TOKEN": "n"}
    assert build_variables({}, ()) == {"PATH": os.defpath}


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
