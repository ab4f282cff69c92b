"""Makes and runs the verified copy of a binary."""

import os
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from meshkit_chaos.environments.binaries.verified_copy import binary_copy_path, copy_and_verify, open_verified_copy
from meshkit_chaos.verdict.journal.executables import BinaryFacts
from tests.support.environments.binaries.synthetic_executables import elf


@pytest.fixture
def built(tmp_path: Path) -> Path:
    file = tmp_path / "mesh"
    file.write_bytes(elf())
    return file


def make_verified_copy(built: Path, data: Path, *, digest: str = "") -> tuple[Path, BinaryFacts]:
    data.mkdir(mode=0o700, exist_ok=True)
    copy = binary_copy_path(str(data), "mesh")
    return copy, copy_and_verify(built, copy, name="mesh", requirement="required", runtime="linux-x64", digest=digest)


def run_copy(copy: Path, facts: BinaryFacts, *, meanwhile: Callable[[], None] = lambda: None) -> int:
    """Run the copy as a member is run. ``meanwhile`` is called between the final check and the execution."""
    descriptor = open_verified_copy(copy, facts, name="mesh")
    try:
        meanwhile()
        return subprocess.run(
            ["mesh"], executable=f"/proc/self/fd/{descriptor}", pass_fds=(descriptor,), check=False
        ).returncode
    finally:
        os.close(descriptor)
