"""Tests that a healthy system is not blamed for CPU load, steal time or swapping, and that the cause is named."""

from __future__ import annotations

import importlib.util
import sys
from pathlib import Path
from types import ModuleType

import pytest

from thoroughness import examples

ROOT = Path(__file__).parents[2]


@pytest.fixture(scope="module")
def study() -> ModuleType:
    """The bench script as a module."""
    spec = importlib.util.spec_from_file_location("busy_machines", ROOT / "bench" / "busy_machines.py")
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    sys.modules["busy_machines"] = module  # dataclasses resolve annotations through sys.modules
    spec.loader.exec_module(module)
    return module


def test_healthy_system_never_fails_on_a_busy_machine(study: ModuleType) -> None:
    """Machine load never makes a healthy system fail, and a run that does not pass names the machine as the cause."""
    runs = study.healthy(range(examples(60)))
    assert [one for one in runs if one.verdict == "fail"] == []
    assert [one for one in runs if one.verdict != "pass" and not one.named] == []
    assert any(one.without == "fail" for one in runs), "nothing would have been blamed: this shows nothing"


def test_a_slow_mesh_never_passes_on_a_busy_machine(study: ModuleType) -> None:
    """Excusing a failure because of machine load makes the run inconclusive, never a pass."""
    assert [one for one in study.sick(range(examples(30))) if one.verdict == "pass"] == []


@pytest.mark.slow
@pytest.mark.nightly
def test_busy_machines_table_in_docs_is_current(study: ModuleType) -> None:
    """The table in the docs matches what the current code generates."""
    runs, ill = study.healthy(range(study.RUNS)), study.sick(range(study.SICK))
    assert study.written() == study.made(runs, ill), "run: python bench/busy_machines.py --write"
