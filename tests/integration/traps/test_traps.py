"""Traps: real defects of other tools, each with a numbered test that this tool does not have it.

"Not a pass" is asserted in every report and in the exit code. Traps that need real processes, disks or huge files are in the
other files of this directory.
"""

import os
import signal
from pathlib import Path

import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.run.in_process_cli import command, write_scenario_files
from tests.support.run.not_a_pass_checks import check_not_a_pass
from tests.support.run.virtual_runs import (
    ENVIRONMENT,
    Staged,
    invoke,
    on_nth_event,
    scenario_file_text,
    scenario_text,
)
from tests.support.traps.rewritten_metrics import _first_verdict, record_of, with_metric

SIGNAL_POINTS = {
    "deploying": ev.DeployIntended,
    "deployed": ev.DeployDone,
    "steady": ev.SteadyStateChecked,
    "fingerprint": ev.FingerprintTaken,
    "resolved": ev.TargetResolved,
    "intended": ev.FaultIntended,
    "injected": ev.FaultInjected,
    "bitten": ev.EffectObserved,
    "held": ev.HoldDone,
    "reverting": ev.RevertIntended,
    "reverted": ev.RevertDone,
    "verified": ev.EnvironmentVerified,
    "teardown": ev.TeardownIntended,
}


@pytest.mark.parametrize("moment", SIGNAL_POINTS)
def test_trap_06_signal_at_any_point(tmp_path: Path, moment: str) -> None:
    """SIGTERM at any point aborts the run with exit code 2, reverts its faults, and starts no further fault or run."""
    text = scenario_file_text(scenario_text(), scenario_text().replace("id: leader-killed", "id: second"))
    staged = Staged(interfere=on_nth_event(SIGNAL_POINTS[moment], lambda run: os.kill(os.getpid(), signal.SIGTERM)))
    invoked = invoke(tmp_path / "out", text, staged=staged)
    check_not_a_pass(invoked, code=2, verdict=_first_verdict(invoked), scenarios=("leader-killed", "second"))
    record = record_of(invoked)
    received = record.first(ev.SignalReceived)
    assert received is not None
    assert all(entry.seq < received[0].seq + 2 for entry, _ in record.of(ev.FaultIntended)), "a fault came after the signal"
    intents = {event.node for _, event in record.of(ev.FaultIntended)}
    assert intents == {event.node for _, event in record.of(ev.RevertDone)}
    assert record.last(ev.RunFinished) == (record.entries[-1], ev.RunFinished(outcome="aborted"))
    assert not (invoked.out / "runs" / "second").exists()


@pytest.mark.parametrize(
    ("right", "wrong", "said"),
    [
        ("rollback: {", "roolback: {", "rollback"),
        ("steady_state: {", "steady_stat: {", "steady_state"),
        ("within: 5s}]", "witin: 5s}]", "within"),
        ("fault: kill", "fault: kil", "kill"),
        ("role: leader", "role: leeder", "leader"),
        ("converge: one-leader", "converge: one-leder", "one-leader"),
        ("sum(etcd_server_is_leader)", "sum(etcd_server_is_leadr)", "etcd_server_is_leader"),
        ("indicators:\n", "indicatrs:\n", "indicators"),
    ],
)
def test_trap_07_misspelt(tmp_path: Path, right: str, wrong: str, said: str) -> None:
    """A misspelt section, key, metric, role, fault or indicator is an error with its position and the closest valid name."""
    text = scenario_file_text()
    assert right in text
    names = "metrics:\n  names: [etcd_server_is_leader]"
    file = write_scenario_files(tmp_path, text.replace(right, wrong, 1), environment=ENVIRONMENT.replace("metrics:", names))
    for arguments in (("lint", file), ("plan", "--file", file), ("run", "--file", file, "--out", tmp_path / "out")):
        ended = command(*arguments)
        assert ended.code == 4, ended
        output = ended.out + ended.err
        line = next(number for number, one in enumerate(text.replace(right, wrong, 1).splitlines(), 1) if wrong.strip() in one)
        assert f"chaos-scenarios.yaml:{line}:" in output, output
        assert said in output.replace(text, ""), output
    assert not (tmp_path / "out").exists()


@pytest.mark.parametrize("value", ["NaN", "+Inf", "-Inf"])
@pytest.mark.parametrize("since", [0.0, 4.0], ids=["always", "after the injection"])
def test_trap_09_nan_and_infinity(tmp_path: Path, value: str, since: float) -> None:
    """NaN and the infinities are unknown, so the run does not pass."""
    invoked = invoke(tmp_path / "out", staged=with_metric(f"etcd_server_is_leader {value}", since=since))
    check_not_a_pass(invoked, code=2, verdict=_first_verdict(invoked))
    assert _first_verdict(invoked) in {"invalid", "inconclusive"}


def test_trap_22_nothing_selected(tmp_path: Path, golden) -> None:
    """A selection that matches no scenario exits with code 2, and an unknown plain id with code 4."""
    file = write_scenario_files(tmp_path)
    for selection in (["x*"], ["--tag", "nightly"]):
        ended = command("run", *selection, "--file", file, "--out", tmp_path / "out")
        assert ended.code == 2
        assert ended.err == golden
    ended = command("run", "leader-kiled", "--file", file, "--out", tmp_path / "out")
    assert ended.code == 4
    assert "leader-killed" in ended.err
