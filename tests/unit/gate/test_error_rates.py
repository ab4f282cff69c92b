"""Simulation tests that the gate's comparisons keep their stated false-alarm rates and have the power that they print."""

import importlib.util
import re
import sys
from types import ModuleType

import pytest

from tests.support.paths import ROOT


@pytest.fixture(scope="module")
def rates() -> ModuleType:
    """Load ``bench/gate_error_rates.py`` as a module."""
    spec = importlib.util.spec_from_file_location("gate_error_rates", ROOT / "bench" / "gate_error_rates.py")
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    sys.modules["gate_error_rates"] = module  # dataclasses resolves annotations through sys.modules
    spec.loader.exec_module(module)
    return module


def test_documented_error_rates_are_within_their_bounds(rates: ModuleType, golden) -> None:
    """Exchangeable histories keep the stated rate, drifting ones are marked as not guaranteed, and power is
    within two points.
    """
    false_alarms, power = rates.published_tables().split("**Power.**")
    cells = [[cell.strip() for cell in line.split("|")[1:-1]] for line in false_alarms.splitlines() if line.startswith("|")]
    rows = [row for row in cells if row[3].endswith("%")]
    assert len(rows) >= 8
    for name, _, _, blamed, bound, stated, word in rows:
        if "Drift" in name:
            assert word.startswith("not guaranteed")
            continue
        assert word == golden
        assert parse_percent(blamed) <= parse_percent(bound) <= parse_percent(stated), name
    pairs = re.findall(r"\| ([\d.]+) % \| ([\d.]+) % \|$", power, re.MULTILINE)
    assert len(pairs) == 8
    assert all(abs(float(printed) - float(seen)) <= 2 for printed, seen in pairs)


def parse_percent(text: str) -> float:
    return float(text.removesuffix("%"))


def test_small_simulation_confirms_the_error_rates(rates: ModuleType) -> None:
    """In a small simulation, an unchanged build is rarely flagged as a regression, but one with drift often is."""
    alike = next(world for world in rates.WORLDS if world.name == "times, the worst of three releases")
    drifting = next(world for world in rates.WORLDS if "day" in world.name)
    assert rates.false_alarms(alike, histories=300) <= 12
    assert rates.false_alarms(drifting, histories=100) >= 10
