"""Repeats the simulation behind the documented detection rates of intermittent failures."""

import importlib.util
import sys
from types import ModuleType

import pytest

from tests.support.paths import ROOT


@pytest.fixture(scope="module")
def nights() -> ModuleType:
    """Load ``bench/intermittent_failures.py`` as a module."""
    spec = importlib.util.spec_from_file_location("intermittent_failures", ROOT / "bench" / "intermittent_failures.py")
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    sys.modules["intermittent_failures"] = module  # dataclasses resolves annotations through sys.modules
    spec.loader.exec_module(module)
    return module


@pytest.mark.timeout(1200)
def test_documented_tables_match_the_simulation(nights: ModuleType) -> None:
    """The tables in the docs equal a fresh simulation of the current code with the same seeds."""
    assert nights.published_tables() == nights.render_tables(), "run: python bench/intermittent_failures.py --write"
