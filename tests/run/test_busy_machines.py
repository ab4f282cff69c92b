"""A healthy mesh on a machine that is kept busy, stolen from or swapping is never blamed, and the reason is named."""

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
    sys.modules["busy_machines"] = module  # where dataclasses look for the annotations of their module
    spec.loader.exec_module(module)
    return module


def test_the_machine_is_not_the_mesh(study: ModuleType) -> None:
    """Whatever the machine does to a healthy mesh, it does not fail; and a run without a decision names the machine."""
    runs = study.healthy(range(examples(60)))
    assert [one for one in runs if one.verdict == "fail"] == []
    assert [one for one in runs if one.verdict != "pass" and not one.named] == []
    assert any(one.without == "fail" for one in runs), "nothing would have been blamed: this shows nothing"


def test_a_slow_mesh_never_passes_on_a_busy_machine(study: ModuleType) -> None:
    """What is excused is no decision."""
    assert [one for one in study.sick(range(examples(30))) if one.verdict == "pass"] == []


@pytest.mark.slow
@pytest.mark.nightly
def test_the_page_is_what_was_generated(study: ModuleType) -> None:
    """The table in the docs is that of today's code, whole."""
    runs, ill = study.healthy(range(study.RUNS)), study.sick(range(study.SICK))
    assert study.written() == study.made(runs, ill), "run: python bench/busy_machines.py --write"
