"""Tests that the evaluator reproduces the bias of range windows, and that the docs page shows it."""

import importlib.util
import sys
from types import ModuleType

import pytest

from tests.support.paths import ROOT


@pytest.fixture(scope="module")
def bias() -> ModuleType:
    """The bench script as a module."""
    spec = importlib.util.spec_from_file_location("bias_table", ROOT / "bench" / "bias_table.py")
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    sys.modules["bias_table"] = module  # dataclasses resolve annotations through sys.modules
    spec.loader.exec_module(module)
    return module


def test_a_window_hides_the_recovery(bias: ModuleType) -> None:
    """For a 20 s outage scraped every 15 s, a 5-minute rate gives about 310 s and a 1-minute rate about 72 s."""
    read = {(row.query, row.every): row for row in bias.rows()}
    assert read["rate(errors_total[300s])", 15].mean == pytest.approx(312, abs=5)
    assert read["rate(errors_total[60s])", 15].mean == pytest.approx(72, abs=5)


def test_raw_samples_hold_the_truth(bias: ModuleType) -> None:
    """With raw samples, the interval contains the true 20 s at every phase, and is at most two scrape intervals wide."""
    for row in bias.rows():
        assert row.contained == row.phases
        assert row.hi - row.lo <= 2 * row.every


def test_bias_table_in_docs_is_current(bias: ModuleType) -> None:
    """The table in the docs matches what the current code generates."""
    assert bias.published_tables() == bias.render_tables(), "run: python bench/bias_table.py --write"
