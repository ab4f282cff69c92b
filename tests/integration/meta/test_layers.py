"""Tests that ``lint-imports`` reports violations of the package layering clearly, and that every module can be imported."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.meta.project_sources import PACKAGE, SRC, shipped
from tests.support.paths import ROOT
from tests.support.thoroughness import sample_cases

LINT = "import sys; from importlinter.cli import lint_imports_command; sys.exit(lint_imports_command())"


def lint(folder: Path, src: Path) -> subprocess.CompletedProcess[str]:
    """Run the import contract of ``folder`` over the package in ``src``."""
    return subprocess.run(
        [sys.executable, "-c", LINT, "--config", str(folder / "pyproject.toml"), "--no-cache"],
        cwd=folder,
        env={**os.environ, "PYTHONPATH": str(src), "NO_COLOR": "1", "COLUMNS": "200", "PYTHONWARNINGS": "default"},
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
    )


def copy_of(folder: Path) -> Path:
    """Copy the project's configuration and modules, so that a test can break them."""
    shutil.copy(ROOT / "pyproject.toml", folder)
    shutil.copytree(PACKAGE, folder / "src" / "meshkit_chaos", ignore=shutil.ignore_patterns("__pycache__"))
    return folder / "src"


@pytest.mark.parametrize(("package", "other"), sample_cases([("slo", "cli"), ("verdict", "run"), ("run", "gate")]))
def test_wrong_import_is_reported_with_both_packages(tmp_path: Path, package: str, other: str) -> None:
    """An import against the layer order is reported with both packages and the line."""
    src = copy_of(tmp_path)
    wrong = src / "meshkit_chaos" / package / "wrongly_placed.py"
    wrong.write_text(f'"""Is in the wrong package."""\n\nimport meshkit_chaos.{other}\n', encoding="utf-8")
    result = lint(tmp_path, src)
    assert result.returncode == 1, result.stdout + result.stderr
    assert f"meshkit_chaos.{package} is not allowed to import meshkit_chaos.{other}" in result.stdout
    assert f"meshkit_chaos.{package}.wrongly_placed -> meshkit_chaos.{other}" in result.stdout
    assert "l.3" in result.stdout


def test_new_package_needs_a_level(tmp_path: Path) -> None:
    """A package that the layer order does not list breaks the contract."""
    src = copy_of(tmp_path)
    (src / "meshkit_chaos" / "attic").mkdir()
    (src / "meshkit_chaos" / "attic" / "__init__.py").write_text('"""A package without a level."""\n', encoding="utf-8")
    result = lint(tmp_path, src)
    assert result.returncode == 1, result.stdout + result.stderr
    assert "attic" in result.stdout


IMPORT_ALL = """
import importlib, json, sys
for name in json.load(sys.stdin):
    try:
        importlib.import_module(name)
    except BaseException as error:
        print(f"{name}: {type(error).__name__}: {error}")
"""


def test_every_module_is_imported_without_a_warning() -> None:
    """No shipped module fails or warns on import."""
    modules = [source.module for source in shipped() if not source.module.endswith("__main__")]
    result = subprocess.run(
        [sys.executable, "-W", "error", "-c", IMPORT_ALL],
        input=json.dumps(modules),
        cwd=ROOT,
        env={**os.environ, "PYTHONPATH": str(SRC)},
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
    )
    assert (result.returncode, result.stdout) == (0, ""), result.stdout + result.stderr


CHANNELS = "meshkit_chaos.notify.channels"
RECEIVERS = {"src/meshkit_chaos/cli/notify/commands.py"}
"""The modules that act as the server of one specific channel."""


def test_nobody_asks_of_which_kind_a_channel_is() -> None:
    """Code outside the channels package imports no specific channel, so adding a channel changes none of it."""
    kinds = {path.parent.name for path in (PACKAGE / "notify" / "channels").glob("*/settings.py")}
    others = [one for one in shipped() if not one.module.startswith(f"{CHANNELS}.") and one.name not in RECEIVERS]
    asked = [
        f"{source.name}:{line}: {name}"
        for source in others
        for line, name in source.imports()
        if name.startswith(f"{CHANNELS}.") and name.split(".")[3] in kinds
    ]
    assert "slack" in kinds
    assert not asked, "\n".join(asked)
