"""Tests that a binary runs exactly as it was verified, and that no replacement is ever run."""

import hashlib
import stat
import subprocess
from pathlib import Path

import pytest

from meshkit_chaos.environments.binaries.verification import host_platform
from tests.support.environments.binaries.verified_copies import built, make_verified_copy, run_copy

__all__ = ["built"]  # fixtures


pytestmark = pytest.mark.skipif(host_platform() != "linux-x64", reason="needs Linux on x86-64: the programs are made for it")


def test_the_copy_is_what_is_verified_and_run(built: Path, tmp_path: Path) -> None:
    """The facts describe the copy, which runs and which only its owner can read and execute."""
    copy, facts = make_verified_copy(built, tmp_path / "data")
    assert facts.digest == hashlib.sha256(built.read_bytes()).hexdigest()
    assert stat.S_IMODE(copy.stat().st_mode) == 0o500
    assert stat.S_IMODE(copy.parent.stat().st_mode) == 0o700
    assert run_copy(copy, facts) == 0


def test_changing_the_original_does_not_affect_the_copy(built: Path, tmp_path: Path) -> None:
    """If the original changes after copying, the copy still runs and still has the recorded digest."""
    copy, facts = make_verified_copy(built, tmp_path / "data")
    built.write_bytes(b"#!/bin/sh\nexit 7\n")
    assert run_copy(copy, facts) == 0
    assert hashlib.sha256(copy.read_bytes()).hexdigest() == facts.digest


def test_file_swapped_after_the_final_check_is_not_run(built: Path, tmp_path: Path) -> None:
    """The checked file is executed through its descriptor, so replacing it by name afterwards has no effect."""
    copy, facts = make_verified_copy(built, tmp_path / "data")

    def swap() -> None:
        other = copy.with_name("other")
        other.write_bytes(b"#!/bin/sh\nexit 7\n")
        other.chmod(0o700)
        other.replace(copy)

    assert run_copy(copy, facts, meanwhile=swap) == 0
    assert subprocess.run([copy], check=False).returncode == 7
