"""A copy of the example plug-in's project, fake plug-in packages, and commands that see those packages."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.paths import ROOT
from tests.support.preloaded.commands import program_path

EXAMPLE = ROOT / "examples/plugin"
GROUPS = {"faults": "hung-restart", "environments": "web-servers", "channels": "logfile"}


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    shutil.copytree(EXAMPLE / "demo", tmp_path, dirs_exist_ok=True)


def start_with_plugins(*words, site=(), module=""):
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(map(str, site))}
    return subprocess.Popen(
        [*([sys.executable, "-m", module] if module else [program_path()]), *words],
        env=environment,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )


def run_with_plugins(*words, **options):
    with start_with_plugins(*words, **options) as process:
        output = process.communicate()[0]
    return process.returncode, output


def install_fake_package(source, name="broken", **entries):
    """Install a package whose module is ``source``, with one entry point for each group in ``entries``."""
    info = Path(name, f"{name}-1.0.dist-info").absolute()
    info.mkdir(parents=True)
    (info / "METADATA").write_text(f"Metadata-Version: 2.1\nName: {name}\nVersion: 1.0\n")
    (info / "entry_points.txt").write_text(
        "".join(f"[meshkit_chaos.{group}]\n{key} = {name}:IT\n" for group, key in entries.items())
    )
    (info.parent / f"{name}.py").write_text(source)
    return info.parent
