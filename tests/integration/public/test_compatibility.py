"""Checks the guarantees of docs/background/compatibility.md for names and for programs."""

import os
import subprocess
import sys

from tests.support.paths import SUPPORT

HERE = SUPPORT / "public"


def run_program(folder, program, *arguments):
    """Run a program of this directory, and return the set of its output lines."""
    variables = {**os.environ, "MESHKIT_CHAOS_STATE": str(folder / "state")}
    done = subprocess.run(
        [sys.executable, HERE / program, *arguments], cwd=folder, env=variables, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    return set(done.stdout.splitlines())


def test_no_public_name_is_lost(tmp_path):
    """Every command, option, YAML key and Python name in names.txt still exists."""
    promised = set((HERE / "names.txt").read_text().splitlines())
    assert {"meshkit-chaos gate check --format json", "environment.kind = attached", "conformance.Case.open"} <= promised
    assert sorted(promised - run_program(tmp_path, "surface.py")) == []


def test_a_users_program_goes_on_working(tmp_path):
    """A program that was written for the first release still works."""
    run_program(tmp_path, "users_program.py", "store")
    assert list(tmp_path.glob("state/environments/sleepers"))
    run_program(tmp_path, "users_program.py", "use")
    assert not list(tmp_path.glob("state/environments/sleepers"))
