"""Simulation tests of what an injection window detects, and that the documented figures match the simulation."""

import importlib.util
import re
import sys
from types import ModuleType

import pytest

from meshkit_chaos.scenario.model import Repeats
from meshkit_chaos.verdict.repeats.scenario import failure_probability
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


def parse_tables(written: str) -> list[list[list[str]]]:
    """Return the cells of every Markdown table, without the header rows."""
    parts = re.split(r"^(?:\|---)+\|$", written, flags=re.MULTILINE)
    below = [part.lstrip("\n").partition("\n\n")[0].splitlines() for part in parts[1:]]
    return [[[cell.strip() for cell in line.strip("|").split("|")] for line in lines] for lines in below]


def test_documented_rates_support_the_claims(rates: ModuleType) -> None:
    """A fixed offset misses defects in any number of runs, but a window at least as long as the cycle finds them quickly."""
    (same, ten, longer, thirty), repeats, gate = parse_tables(rates.published_tables())
    assert all(cell.startswith("missed in") for cell in same[2:])
    assert longer[2].startswith("missed in")
    for row in (ten, thirty):
        most = [int(cell.split(" to ")[-1]) for cell in row[2:]]
        assert all(runs * share <= 3.2 for runs, share in zip(most, rates.SHARES, strict=True)), row
    assert len(repeats) == 6
    for _, _, stated, _, spread in repeats:
        low, high = map(parse_percent, spread.split(" to "))
        assert low - 0.5 <= parse_percent(stated) <= high + 0.5
    blamed = [[parse_percent(cell) for cell in row[1].split(" to ")] for row in gate]
    unspread, sooner, *others = blamed
    assert max(*unspread, *(rate for row in others for rate in row)) <= 2
    assert min(sooner) > 2


def parse_percent(text: str) -> float:
    return float(text.removesuffix(" %"))


def test_small_simulation_confirms_the_rates(rates: ModuleType) -> None:
    """A small simulation also shows that a window finds defects that a fixed offset misses, with the expected false alarms."""
    same, spread = (rates.runs_needed(8, window, count=60) for window in (0, 10))
    assert rates.needed_cell([same[0.2]]).startswith("missed in")
    assert int(rates.needed_cell([spread[0.2]])) <= 12
    plan = Repeats(up_to=3, fail_at=1)
    once, often = (rates.blamed(plan, 0.5, 8, window, count=200) for window in (0, 10))
    assert once < 0.65 < failure_probability(plan, 0.5) - 0.1 < often
    alarms = {one.name: rates.false_alarms(one, 5, count=60) for one in rates.COMPARISONS}
    assert [rate > 0.1 for rate in alarms.values()] == [False, True, False, False]
