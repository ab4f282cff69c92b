"""Loads the benchmark that simulates nightly runs with intermittent failures."""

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
