"""Tests that interactive commands import only what they need, because imports dominate their run time."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.run.in_process_cli import command

_PRINT_MODULES_SCRIPT = "import sys; from meshkit_chaos.cli.app import run; assert run(sys.argv[1:]) == 0; print(*sys.modules)"
_RUN_ONLY_MODULES = {"httpx2", "jinja2", "meshkit_chaos.verdict.evaluation"}


@pytest.fixture(autouse=True)
def first_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    assert command("init", "--simulated").code == 0


def list_imported_modules(*words: str) -> set[str]:
    return set(
        subprocess.check_output([sys.executable, "-c", _PRINT_MODULES_SCRIPT, *words], text=True).splitlines()[-1].split()
    )


def test_lint_loads_nothing_that_runs_or_stores() -> None:
    """Lint imports no HTTP client, template engine, evaluator or database library."""
    assert not list_imported_modules("lint") & {*_RUN_ONLY_MODULES, "sqlalchemy"}
