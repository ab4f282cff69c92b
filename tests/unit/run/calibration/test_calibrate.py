"""`calibrate` on the simulated mesh, in virtual time."""

from dataclasses import replace
from pathlib import Path

import pytest
from msgspec import structs

from meshkit_chaos.base.clock import SystemClock
from meshkit_chaos.plan import capabilities_of
from meshkit_chaos.run.calibration.outages import default_hold
from meshkit_chaos.run.calibration.reactions import evaluate_reaction
from meshkit_chaos.run.calibration.results import CalibrationResult
from meshkit_chaos.run.calibration.runner import Calibration, calibrate
from meshkit_chaos.slo import Duration
from meshkit_chaos.verdict.journal.reader import read_record
from meshkit_chaos.verdict.journal.record import fault_windows
from tests.support.run.virtual_runs import INDICATORS, Staged, parse_test_environment, parse_test_scenarios, scenario_file_text

ADDRESS = "${member.host}:${member.port.client}"
TCP_PROBE = f'{{probe: {{tcp: {{address: "{ADDRESS}"}}}}}}'
HTTP_PROBE = f'probe: {{http: {{url: "http://{ADDRESS}/metrics"}}}}'


def with_indicator(text: str) -> str:
    return scenario_file_text(indicators=f"{INDICATORS}  it: {text}")


def calibrate_with_stage(folder: Path, stage: Staged, indicator: str = TCP_PROBE, *, without: str = "") -> CalibrationResult:
    """Calibrate through the library, in an environment that lacks the action ``without``."""
    capabilities = capabilities_of(parse_test_environment())
    capabilities = structs.replace(capabilities, levers=tuple(one for one in capabilities.levers if one != without))
    calibration = Calibration(
        file=parse_test_scenarios(with_indicator(indicator)), environment=parse_test_environment(), capabilities=capabilities
    )
    return calibrate(calibration, out=folder, execute=stage.execute, clock=SystemClock())


@pytest.mark.parametrize("every", [1, 2])
def test_lost_samples_do_not_count_as_noticing(tmp_path: Path, every: int) -> None:
    """A blind indicator does not pass just because monitoring made all or half of the outage's samples unknown."""
    record = read_record(Path(calibrate_with_stage(tmp_path, Staged(), '{promql: count(up), good: "== 3"}').outages[0].record))
    (window,) = fault_windows(record)
    rounds = tuple(
        structs.replace(one, doubt="the server is slow") if one.end > window.intended and number % every == 0 else one
        for number, one in enumerate(record.samples.rounds["scrape"])
    )
    troubled = replace(record, samples=replace(record.samples, rounds={"scrape": rounds}))
    assert record.started is not None
    reaction = evaluate_reaction(troubled, record.started.plan.scenario.indicator("it"), window, good_when_down=False)
    assert reaction.result == ("inconclusive" if every == 1 else "stayed-good")


def test_an_outage_that_the_environment_cannot_cause_is_reported(tmp_path: Path) -> None:
    """Without a pause action, the kill still runs and the calibration does not pass."""
    result = calibrate_with_stage(tmp_path, Staged(), without="pause")
    freeze, kill = result.outages
    assert "pause" in freeze.problem
    assert [one.result for one in kill.reactions] == ["noticed", "noticed"]
    assert result.exit_code == 2


def test_a_fault_without_effect_blames_no_indicator(tmp_path: Path) -> None:
    """If the members were never frozen, an indicator that stayed good is not called blind."""
    result = calibrate_with_stage(tmp_path, Staged(misbehaviour={"pause": "lies"}))
    assert (result.exit_code, result.blind, result.outages[0].reactions) == (2, (), ())


@pytest.mark.parametrize(("deployed", "code"), [(True, 0), (False, 3)])
def test_failed_restart_is_dirty_only_if_persistent(tmp_path: Path, deployed: bool, code: int) -> None:
    """A failed restart leaves the environment dirty only if the environment outlives the run."""
    result = calibrate_with_stage(tmp_path, Staged(misbehaviour={"start": "raises"}, deployed=deployed), f"{{{HTTP_PROBE}}}")
    assert result.outages[1].rollback_problem
    assert result.exit_code == code


def test_good_when_down_does_not_change_a_scenario() -> None:
    """`good_when_down` is not part of what is recorded, so it starts no new history."""
    plain = parse_test_scenarios(scenario_file_text())
    declared = parse_test_scenarios(scenario_file_text(indicators=INDICATORS.replace('"== 1"', '"== 1", good_when_down: true')))
    assert (declared.scenarios, declared.good_when_down) == (plain.scenarios, ("one-leader",))


def test_a_slow_probe_extends_the_outage() -> None:
    """The default hold is long enough for four samples and a timeout."""
    file = parse_test_scenarios(with_indicator(f'{{probe: {{tcp: {{address: "{ADDRESS}"}}, every: 3s, timeout: 2s}}}}'))
    assert default_hold(file, parse_test_environment()) == Duration.parse("14s")
