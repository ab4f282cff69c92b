"""`calibrate` on the simulated mesh, in virtual time."""

from pathlib import Path

import pytest

from tests.support.run.in_process_cli import CommandOutcome, command, write_scenario_files
from tests.support.run.virtual_runs import INDICATORS, scenario_file_text

ADDRESS = "${member.host}:${member.port.client}"
TCP_PROBE = f'{{probe: {{tcp: {{address: "{ADDRESS}"}}}}}}'
HTTP_PROBE = f'probe: {{http: {{url: "http://{ADDRESS}/metrics"}}}}'
AT_MOST_THREE = f'{HTTP_PROBE}, promql: \'sum(probe_success{{probe="it"}})\', good: "<= 3"'


def with_indicator(text: str) -> str:
    return scenario_file_text(indicators=f"{INDICATORS}  it: {text}")


def run_calibrate_command(folder: Path, indicator: str, *options: str) -> CommandOutcome:
    file = write_scenario_files(folder, with_indicator(indicator))
    return command("calibrate", "--file", file, "--out", folder / "out", *options)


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


def test_a_calibration_cannot_enter_the_history(tmp_path: Path) -> None:
    """`history import` rejects the folder, while `recover` accepts it."""
    assert run_calibrate_command(tmp_path, f"{{{HTTP_PROBE}}}").code == 0
    assert command("history", "import", tmp_path / "out", "--history", tmp_path / "history").code == 2
    assert command("recover", tmp_path / "out").code == 0


@pytest.mark.parametrize("hold", ["0s", "-1s", "5"])
def test_a_wrong_hold_is_a_usage_error(tmp_path: Path, hold: str) -> None:
    """An invalid ``--hold`` gives exit code 4, and nothing is started."""
    assert run_calibrate_command(tmp_path, TCP_PROBE, f"--hold={hold}").code == 4
    assert not (tmp_path / "out").exists()
