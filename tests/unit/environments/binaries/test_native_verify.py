"""Tests for verifying real files: neighbouring files, paths that are not regular files, and ``native verify``."""

import hashlib
import json
import os
from pathlib import Path

import pytest

from meshkit_chaos.cli.app import run
from meshkit_chaos.environments.binaries import toolchains
from meshkit_chaos.environments.binaries.verification import NotReadable, host_platform, verify
from tests.support.environments.binaries.synthetic_executables import elf, pe

pytestmark = pytest.mark.skipif(host_platform() != "linux-x64", reason="needs Linux on x86-64: the programs are made for it")


@pytest.fixture
def program(tmp_path: Path) -> Path:
    """A native program, alone in its folder."""
    folder = tmp_path / "out"
    folder.mkdir()
    file = folder / "mesh"
    file.write_bytes(elf())
    file.chmod(0o755)
    return file


@pytest.mark.parametrize(
    ("name", "data", "told"),
    [
        ("mesh.dll", pe(assembly=True), "mesh.dll lies next to it: an assembly"),
        ("Other.dll", pe(assembly=True), "Other.dll lies next to it: an assembly"),
        ("mesh.deps.json", b"{}", "mesh.deps.json lies next to it: a manifest for the .NET runtime"),
        ("mesh.runtimeconfig.json", b"{}", "a manifest for the .NET runtime"),
        ("libcoreclr.so", b"", "a part of the .NET runtime"),
        ("libclrjit.so", b"", "a part of the .NET runtime"),
    ],
)
def test_leftover_runtime_files_are_mentioned_but_allowed(program: Path, name: str, data: bytes, told: str) -> None:
    """Native code stays native even if a JIT-compiled application left its files in the same directory."""
    (program.parent / name).write_bytes(data)
    facts = verify(program)
    assert (facts.binary_class, facts.refusals) == ("native", ())
    assert told in facts.evidence[-1]


def test_unrelated_neighbouring_files_are_ignored(program: Path) -> None:
    """A native Windows library, another program's manifest and a README are not even mentioned."""
    alone = verify(program)
    (program.parent / "native.dll").write_bytes(pe())
    (program.parent / "other.deps.json").write_bytes(b"{}")
    (program.parent / "README.md").write_bytes(b"")
    assert verify(program) == alone


def test_apphost_is_rejected_with_or_without_its_libraries(program: Path) -> None:
    """A .NET host is rejected for its own content, and the files next to it are only mentioned."""
    program.write_bytes(elf(body=bytes(8) + toolchains.BUNDLE + b"hostfxr_main"))
    alone = verify(program)
    assert alone.binary_class == "jit"
    (program.parent / "mesh.dll").write_bytes(pe(assembly=True))
    beside = verify(program)
    assert beside.refusals == alone.refusals
    assert len(beside.evidence) == len(alone.evidence) + 1


def test_neighbours_are_found_next_to_the_symlink_target(program: Path, tmp_path: Path, golden) -> None:
    """Neighbouring files are looked up in the file's own directory, not in that of a symlink to it."""
    (program.parent / "mesh.dll").write_bytes(pe(assembly=True))
    link = tmp_path / "mesh"
    link.symlink_to(program)
    assert verify(link).evidence[-1] == golden


def test_a_pipe_a_folder_and_a_terabyte_are_no_programs(tmp_path: Path) -> None:
    """A path that is not a regular file or is absurdly large is rejected immediately, without blocking on a pipe."""
    os.mkfifo(tmp_path / "pipe")
    with (tmp_path / "sparse").open("wb") as file:
        file.truncate(2**40)
    for path in (tmp_path / "pipe", tmp_path, tmp_path / "missing", tmp_path / "sparse"):
        with pytest.raises(NotReadable):
            verify(path)


def test_verify_describes_an_accepted_file_and_exits_with_0(program: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """An accepted file gives exit code 0, and its class and digest in the JSON output."""
    assert run(["native", "verify", str(program), "--format", "json"]) == 0
    (result,) = json.loads(capsys.readouterr().out)
    assert result["accepted"] is True
    assert result["class"] == "native"
    assert result["digest"] == hashlib.sha256(program.read_bytes()).hexdigest()


def test_verify_exits_with_1_if_any_file_is_rejected(
    program: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str], golden
) -> None:
    """One rejected file among accepted ones gives exit code 1, and its reason is printed."""
    script = tmp_path / "mesh.sh"
    script.write_bytes(b"#!/bin/sh\n")
    assert run(["native", "verify", str(program), str(script)]) == 1
    out = capsys.readouterr().out
    assert out == golden
    assert "mesh.sh: REJECTED: script" in out
    assert out == golden


def test_hostile_paths_and_texts_reach_no_terminal(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Control characters in a file's name or first line are escaped, and add no extra output lines."""
    file = tmp_path / "a\x1b[31m\nb"
    file.write_bytes(b"#!/bin/sh \x1b[2J\n")
    assert run(["native", "verify", str(file)]) == 1
    out = capsys.readouterr().out
    assert "\x1b" not in out
    assert len(out.splitlines()) == 4


@pytest.mark.parametrize(
    "more",
    [["--runtime", "linux-arm64"], ["--digest", "0" * 64]],
    ids=["platform", "digest"],
)
def test_verify_checks_the_requested_platform_and_digest(program: Path, more: list[str]) -> None:
    """A platform or digest other than the requested one gives exit code 1."""
    assert run(["native", "verify", str(program), *more]) == 1


def test_verify_exits_with_4_for_a_missing_file(tmp_path: Path) -> None:
    """An unreadable path is a usage error, not a verdict on a binary."""
    assert run(["native", "verify", str(tmp_path / "missing")]) == 4
    assert run(["native", "verify"]) == 4
