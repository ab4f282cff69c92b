"""Checks the guarantees of docs/compatibility.md against the real source of earlier releases."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.slow

HERE = Path(__file__).parent
ROOT = HERE.parents[1]


def run_with_version(version, folder, program, *arguments):
    """Run a program against the source tree ``version``, and return the set of its output lines."""
    variables = {**os.environ, "PYTHONPATH": str(version / "src"), "MESHKIT_CHAOS_STATE": str(folder / "state")}
    done = subprocess.run(
        [sys.executable, HERE / program, *arguments], cwd=folder, env=variables, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    return set(done.stdout.splitlines())


def test_no_public_name_is_lost(tmp_path):
    """Every command, option, YAML key and Python name in names.txt still exists."""
    promised = set((HERE / "names.txt").read_text().splitlines())
    assert {"meshkit-chaos gate check --format json", "environment.kind = attached", "conformance.Case.open"} <= promised
    assert sorted(promised - run_with_version(ROOT, tmp_path, "surface.py")) == []


def test_a_users_program_goes_on_working(released, tmp_path):
    """A user's program can use, with this version, what it stored and started with an earlier release."""
    run_with_version(released, tmp_path, "users_program.py", "store")
    assert list(tmp_path.glob("state/environments/sleepers"))
    run_with_version(ROOT, tmp_path, "users_program.py", "use")
    assert not list(tmp_path.glob("state/environments/sleepers"))
