"""Provides the source of earlier releases, extracted from git."""

import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
sys.path += [str(ROOT / "tests" / name) for name in ("run", "notify", "gate", "history")]  # their helpers are reused here
RELEASES = ("debb4f9", "644d3fd2", "134b3bc6")
"""The first release, the last one before environments were sorted by kind, and one with the earlier wording."""


@pytest.fixture(scope="module", params=RELEASES)
def released(request, tmp_path_factory):
    packed = subprocess.run(["git", "archive", request.param, "src"], cwd=ROOT, capture_output=True, check=False)
    if packed.returncode != 0:
        pytest.skip(f"git has no {request.param} here: the checkout is shallow, or there is none")
    folder = tmp_path_factory.mktemp("released")
    subprocess.run(["tar", "-x"], input=packed.stdout, cwd=folder, check=True)
    return folder
