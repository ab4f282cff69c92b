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
from tests.support.run.in_process_cli import CommandOutcome, command, write_scenario_files
from tests.support.run.virtual_runs import INDICATORS, Staged, parse_test_environment, parse_test_scenarios, scenario_file_text

ADDRESS = "${member.host}:${member.port.client}"
TCP_PROBE = f'{{probe: {{tcp: {{address: "{ADDRESS}"}}}}}}'
HTTP_PROBE = f'probe: {{http: {{url: "http://{ADDRESS}/metrics"}}}}'
AT_MOST_THREE = f'{HTTP_PROBE}, promql: \'sum(probe_success{{probe="it"}})\', good: "<= 3"'


def with_indicator(text: str) -> str:
    return scenario_file_text(indicators=f"{INDICATORS}  it: {text}")


def run_calibrate_command(folder: Path, indicator: str, *options: str) -> CommandOutcome:
    file = write_scenario_files(folder, with_indicator(indicator))
    return command("calibrate", "--file", file, "--out", folder / "out", *options)


def calibrate_with_stage(folder: Path, stage: Staged, indicator: str = TCP_PROBE, *, without: str = "") -> CalibrationResult:
    """Calibrate through the library, in an environment that lacks the action ``without``."""
    capabilities = capabilities_of(parse_test_environment())
    capabilities = structs.replace(capabilities, levers=tuple(one for one in capabilities.levers if one != without))
    calibration = Calibration(
        file=parse_test_scenarios(with_indicator(indicator)), environment=parse_test_environment(), capabilities=capabilities
    )
    return calibrate(calibration, out=folder, execute=stage.execute, clock=SystemClock())


@pytest.mark.parametrize(
    ("indicator", "freeze", "kill", "code"),
    [
        (f"{{{HTTP_PROBE}}}", "noticed", "noticed", 0),
        ('{promql: min(up), good: "== 1"}', "noticed", "noticed", 0),
        ("{promql: etcd_server_leader_changes_seen_total, kind: event}", "noticed", "noticed", 0),
        ('{promql: "max(max_over_time(up[8s]))", good: "== 1"}', "noticed", "noticed", 0),
        ('{promql: sum(up), good: "<= 2"}', "noticed", "noticed", 0),
        (f"{{{AT_MOST_THREE}, good_when_down: true}}", "expected", "expected", 0),
        (f"{{{AT_MOST_THREE}}}", "stayed-good", "stayed-good", 1),
        (TCP_PROBE, "stayed-good", "noticed", 1),
        ("{alert: up == 0}", "noticed", "noticed", 0),
        ("{alert: etcd_server_has_leader == 0}", "noticed", "noticed", 0),
        ("{alert: absent(etcd_server_has_leader)}", "noticed", "noticed", 0),
        ("{alert: count(up) < 3}", "stayed-good", "stayed-good", 1),
        ("{alert: 'etcd_server_has_leader{zone=\"b\"} == 0'}", "no-data", "no-data", 1),
        ('{promql: count(up), good: "== 3"}', "stayed-good", "stayed-good", 1),
        ('{promql: "max(max_over_time(up[1h]))", good: "== 1"}', "stayed-good", "stayed-good", 1),
        ('{promql: \'sum(up{zone="b"}) or sum(up) * 0\', good: "== 0"}', "stayed-good", "stayed-good", 1),
        ('{promql: \'sum(etcd_server_is_leader{zone="b"})\', good: "== 1"}', "no-data", "no-data", 1),
        ('{promql: sum(etcd_is_leader), good: "<= 1", good_when_down: true}', "no-data", "no-data", 1),
        (f'{{probe: {{http: {{url: "http://{ADDRESS}/nowhere"}}}}}}', "never-good", "never-good", 1),
    ],
)
def test_each_indicator_gets_its_own_result(tmp_path: Path, indicator: str, freeze: str, kill: str, code: int) -> None:
    """A blind indicator fails the calibration, and does not affect the result of the sound one beside it."""
    ended = run_calibrate_command(tmp_path, indicator, "--format", "json")
    assert ended.code == code, ended
    results = [{one["indicator"]: one["result"] for one in outage["reactions"]} for outage in ended.data["outages"]]
    assert results == [{"one-leader": "noticed", "it": freeze}, {"one-leader": "noticed", "it": kill}]
    assert ended.data["blind"] == (["it"] if code else [])


def test_bad_and_unknown_are_reported_separately_with_their_times(tmp_path: Path) -> None:
    """A series that disappears turns unknown and a probe turns bad, each within one interval and one timeout."""
    for outage in run_calibrate_command(tmp_path, f"{{{HTTP_PROBE}}}", "--format", "json").data["outages"]:
        scraped, probed = outage["reactions"]
        assert (scraped["bad_after_ms"], probed["unknown_after_ms"]) == (None, None)
        assert 0 < scraped["unknown_after_ms"] <= 450
        assert 0 < probed["bad_after_ms"] <= 450


@pytest.mark.parametrize(
    ("indicator", "word"),
    [
        (TCP_PROBE, "`expect`"),
        ('{promql: \'sum(up{zone="b"}) or sum(up) * 0\', good: "== 0"}', 'zone="b"'),
        ('{promql: "max(max_over_time(up[1h]))", good: "== 1"}', "--hold"),
        (f"{{{AT_MOST_THREE}}}", "good_when_down"),
        ("{alert: up == 0 or peer_failures_total > 0}", "`missing: skip`"),
    ],
)
def test_the_hint_names_the_cause(tmp_path: Path, indicator: str, word: str) -> None:
    """The text on stdout says what to change."""
    assert word in run_calibrate_command(tmp_path, indicator, "--only", "freeze", "--hold", "2s").out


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


def test_a_calibration_cannot_enter_the_history(tmp_path: Path) -> None:
    """`history import` rejects the folder, while `recover` accepts it."""
    assert run_calibrate_command(tmp_path, f"{{{HTTP_PROBE}}}").code == 0
    assert command("history", "import", tmp_path / "out", "--history", tmp_path / "history").code == 2
    assert command("recover", tmp_path / "out").code == 0


def test_good_when_down_does_not_change_a_scenario() -> None:
    """`good_when_down` is not part of what is recorded, so it starts no new history."""
    plain = parse_test_scenarios(scenario_file_text())
    declared = parse_test_scenarios(scenario_file_text(indicators=INDICATORS.replace('"== 1"', '"== 1", good_when_down: true')))
    assert (declared.scenarios, declared.good_when_down) == (plain.scenarios, ("one-leader",))


def test_a_slow_probe_extends_the_outage() -> None:
    """The default hold is long enough for four samples and a timeout."""
    file = parse_test_scenarios(with_indicator(f'{{probe: {{tcp: {{address: "{ADDRESS}"}}, every: 3s, timeout: 2s}}}}'))
    assert default_hold(file, parse_test_environment()) == Duration.parse("14s")


@pytest.mark.parametrize("hold", ["0s", "-1s", "5"])
def test_a_wrong_hold_is_a_usage_error(tmp_path: Path, hold: str) -> None:
    """An invalid ``--hold`` gives exit code 4, and nothing is started."""
    assert run_calibrate_command(tmp_path, TCP_PROBE, f"--hold={hold}").code == 4
    assert not (tmp_path / "out").exists()
