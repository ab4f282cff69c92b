"""Finds and runs the real HTTP clients that are sent through the proxy."""

import shutil
import subprocess

import pytest


def require(program: str, path: str | None = None) -> str:
    return shutil.which(program, path=path) or pytest.skip(f"needs {program}: .ci/install")


def run(*argv, **options) -> subprocess.CompletedProcess:
    return subprocess.run(list(map(str, argv)), capture_output=True, timeout=60, check=False, **options)
