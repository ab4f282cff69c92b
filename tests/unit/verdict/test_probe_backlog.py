"""Tests that faster probing does not pile up requests in a member that cannot work them off."""

import pytest
from msgspec import structs

from meshkit_chaos.run.engine.live_indicators import LiveIndicators
from meshkit_chaos.slo import Band, Duration, HttpCheck, Indicator, Probe
from meshkit_chaos.slo.promql import make_labels
from meshkit_chaos.verdict.indicators import JournalFacts
from meshkit_chaos.verdict.journal.record import FaultWindow
from meshkit_chaos.verdict.journal.sample_store import Recorder
from meshkit_chaos.verdict.journal.samples import Round
from tests.support.verdict.synthetic_run import S, SyntheticRun


@pytest.mark.parametrize(
    ("fault", "aggregation", "expected"),
    [
        ("cpu-pressure", "min", [False, False]),
        ("memory-pressure", "max", [False, False]),
        ("io-pressure", "sum", [False, False]),
        ("pause", "min", [False, True]),
        ("pause", "max", [True, True]),
        ("kill", "min", [True, True]),
    ],
)
def test_the_probe_rate_during_and_after_a_fault(fault, aggregation, expected):
    """The indicator is bad throughout. ``expected`` is whether the probe runs faster before and after the revert."""
    probe = Probe(name="p", check=HttpCheck(url="http://${member.host}/"), every=Duration(S), timeout=Duration(S))
    indicator = Indicator(name="p", query=f'{aggregation}(probe_success{{probe="p"}})', band=Band.parse(">= 1"), probe=probe)
    recorder, facts, rates, found = Recorder(), JournalFacts(), [False], []
    scenario = SyntheticRun(objectives=(), indicators=(indicator,)).scenario
    live = LiveIndicators(scenario, recorder, facts, on_trip=pytest.fail, accelerate=lambda _, enabled: rates.append(enabled))
    window = FaultWindow(node="f", fault=fault, members=("m",), undo=(), deadline=0, intended=1)
    for tick, reverted in ((S, None), (3 * S, 2 * S)):
        facts.windows = (structs.replace(window, revert_intended=reverted, reverted=reverted),)
        a_round = Round(source="p", tick=tick, start=tick, end=tick, received={"m": "no response"})
        recorder.add(a_round, {"m": [(make_labels("probe_success", {"probe": "p", "member": "m"}), 0)]})
        live.on_round(a_round)
        found.append(rates[-1])
    assert found == expected
