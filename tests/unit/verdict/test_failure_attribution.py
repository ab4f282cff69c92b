"""Tests that control runs blame a harmless fault at most as often as documented."""

import importlib.util
import re
import sys
from types import ModuleType

import pytest
from hypothesis import given
from hypothesis import strategies as st

from meshkit_chaos.history.trends.statistics import fisher_p_value as fisher
from meshkit_chaos.scenario.model import Repeats
from meshkit_chaos.verdict.repeats.invocation import SIGNIFICANCE_LEVEL, attribute_failures
from meshkit_chaos.verdict.repeats.invocation import fisher_p_value as by_chance
from tests.support.paths import ROOT
from tests.support.verdict.synthetic_injections import make_injection_verdict


@pytest.fixture(scope="module")
def study() -> ModuleType:
    """The bench script as a module."""
    spec = importlib.util.spec_from_file_location("control_runs", ROOT / "bench" / "control_runs.py")
    assert spec is not None
    assert spec.loader is not None
    module = importlib.util.module_from_spec(spec)
    sys.modules["control_runs"] = module  # dataclasses resolve annotations through sys.modules
    spec.loader.exec_module(module)
    return module


@given(st.integers(1, 12), st.integers(1, 12), st.data())
def test_p_value_matches_the_gates_fisher_test(runs: int, control_runs: int, data: st.DataObject) -> None:
    """Two packages that must not import each other compute the same probability."""
    failures, without = data.draw(st.integers(0, runs)), data.draw(st.integers(0, control_runs))
    p_value = by_chance(failures, runs, control_failures=without, control_runs=control_runs)
    assert p_value == fisher(old_failures=without, old_runs=control_runs, new_failures=failures, new_runs=runs)


@pytest.mark.parametrize(("without", "doing"), [((8, 8, 1), "mesh"), ((8, 1, 1), "open"), ((1, 1, 1), "fault")])
def test_blame_depends_on_the_control_failures(without: tuple[int, ...], doing: str) -> None:
    """With three of three runs failed, the system is blamed if the control runs fail nearly as often."""
    (blame,) = attribute_failures(
        [make_injection_verdict(1, took=8) for _ in range(3)], [make_injection_verdict(1, took=seconds) for seconds in without]
    )
    assert blame.doing == doing, blame.sentence


def test_a_harmless_fault_is_blamed_at_most_as_often_as_stated(study: ModuleType) -> None:
    """The exact false-blame rate stays within the significance level for every repeat plan of up to twelve runs, despite early
    stopping.
    """
    plans = [Repeats(up_to=most, fail_at=at) for most in range(1, 13) for at in range(1, most + 1)]
    assert max(study.blamed(plan, share / 20, share / 20) for plan in plans for share in range(21)) <= SIGNIFICANCE_LEVEL
    assert study.blamed(Repeats(up_to=5, fail_at=3), 1.0, 0.0) == 1.0


def test_documented_false_blame_rates_are_current(study: ModuleType) -> None:
    """The docs show a rate within the significance level for each plan, and their exact numbers match the current code."""
    page = study.published_tables()
    rows = re.findall(r"\| fail at (\d) of (\d) \| ([\d.]+) % \|", page)
    assert [(int(at), int(most)) for at, most, _ in rows] == [(plan.fail_at, plan.up_to) for plan in study.PLANS]
    assert max(float(worst) / 100 for *_, worst in rows) <= SIGNIFICANCE_LEVEL
    assert len(re.findall(r"^\| \d+ % of the time \|", page, re.MULTILINE)) == len(study.FLAPS)
    assert study.exact() in page


def test_flapping_system_fails_control_runs_more_often(study: ModuleType) -> None:
    """In a small part of the study, a system that often flaps fails most control runs, and a steadier one fails few."""
    often, seldom = (study.failures(share, control=True, runs=8) for share in (0.4, 0.01))
    assert often.rate > 0.5 > seldom.rate
