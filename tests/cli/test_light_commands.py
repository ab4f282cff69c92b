"""Tests that interactive commands import only what they need, because imports dominate their run time."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest
from command_lines import command

_LISTING = "import sys; from meshkit_chaos.cli.app import run; assert run(sys.argv[1:]) == 0; print(*sys.modules)"
_FOR_RUNS = {"httpx2", "jinja2", "meshkit_chaos.judge.run_evaluation"}


@pytest.fixture(autouse=True)
def first_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    assert command("init", "--simulated").code == 0


def imported_by(*words: str) -> set[str]:
    return set(subprocess.check_output([sys.executable, "-c", _LISTING, *words], text=True).splitlines()[-1].split())


def test_lint_loads_nothing_that_runs_or_stores() -> None:
    """Lint imports no HTTP client, template engine, evaluator or database library."""
    assert not imported_by("lint") & {*_FOR_RUNS, "sqlalchemy", "pydantic"}


def test_the_gate_loads_no_grammar_of_scenarios() -> None:
    """The gate only reads a policy and verdicts, so it imports no scenario grammar, evaluator or migration code."""
    policy = "version: 1\nmatch: commit\nsimulated: accepted\nrequirements: [{id: all, scenarios: ['*']}]\n"
    Path("chaos-gate.yaml").write_text(policy, encoding="utf-8")
    assert command("run", "--subject=commit=9fceb02d", "--out", "night").code == 0
    assert command("history", "import", "night").code == 0
    loaded = imported_by("gate", "check", "--subject=commit=9fceb02d")
    assert not loaded & {*_FOR_RUNS, "sqlalchemy", "pydantic", "meshkit_chaos.scenario.grammar.scenarios"}
