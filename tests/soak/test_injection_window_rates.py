"""Repeats the simulation behind the documented effect of injection windows."""

import importlib.util
import sys
from types import ModuleType

import pytest

from tests.support.paths import ROOT


@pytest.fixture(scope="module")
def rates() -> ModuleType:
    """Load ``bench/injection_window_rates.py`` as a module."""
    spec = importlib.util.spec_from_file_location("injection_window_rates", ROOT / "bench" / "injection_window_rates.py")
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    sys.modules["injection_window_rates"] = module  # dataclasses resolves annotations through sys.modules
    spec.loader.exec_module(module)
    return module


@pytest.mark.timeout(600)
def test_documented_tables_match_the_simulation(rates: ModuleType) -> None:
    """The tables in the docs equal a fresh simulation of the current code with the same seeds."""
    assert rates.published_tables() == rates.render_tables(), "run: python bench/injection_window_rates.py --write"
