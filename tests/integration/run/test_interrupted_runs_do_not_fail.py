"""An interruption at any moment does not make a healthy system fail, because a failure blocks the release of its build."""

import itertools
import signal

import httpx2
import pytest

from meshkit_chaos.verdict.evaluation import judge
from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.reader import read_record
from tests.support.run import virtual_runs
from tests.support.run.virtual_runs import Staged, on_nth_event, run_virtual, scenario_file_text, scenario_text

INDICATORS = virtual_runs.INDICATORS + '  at-most-one: {promql: sum(etcd_server_is_leader), good: "<= 1"}\n'
KILL = "[{fault: kill, target: {role: leader}, hold: 1s}]"
SCENARIOS = {
    "converge": {
        "steps": "[{fault: kill, target: {role: leader}, hold: 5s}]",
        "objectives": "[{converge: one-leader, within: 5s}]",
    },
    "recover": {"steps": KILL, "objectives": "[{recover: one-leader, within: 5s}]"},
    "restart": {
        "steps": "[{fault: restart, target: {role: leader}}]",
        "objectives": "[{recover: one-leader, within: 5s}]",
    },
    "only the rollback waits": {"steps": KILL, "objectives": "[{always: at-most-one}]"},
}
OUTAGE_S = 4


@pytest.fixture(autouse=True)
def store_samples_every_second(monkeypatch):
    """A real runner does so, and loses the newest samples when it is killed."""
    monkeypatch.setattr(virtual_runs, "FLUSH_IN_VIRTUAL_TIME_S", 1.0)


def run(folder, name, signal_after, *, deployed=True, **changes):
    """Run a scenario on a system that has no leader for ``OUTAGE_S`` after the fault, and send SIGTERM after an event."""
    injected = []
    interrupt = on_nth_event(signal_after, lambda _: signal.raise_signal(signal.SIGTERM)) if signal_after else None

    def interfere(staged, entry):
        if isinstance(entry.event, ev.FaultIntended):
            injected.append(staged.seconds)
        if interrupt:
            interrupt(staged, entry)

    def pages(member, path, response, seconds):
        if path == "/metrics" and injected and seconds < injected[0] + OUTAGE_S:
            return httpx2.Response(200, text="etcd_server_is_leader 0\n")
        return response

    text = scenario_file_text(scenario_text(**SCENARIOS[name], **changes), indicators=INDICATORS)
    return run_virtual(folder / "run", text, staged=Staged(deployed=deployed, interfere=interfere, pages=pages))


def verdicts_of_crashes(folder):
    """Yield the verdict for a crash of the runner after each entry of a run's journal."""
    journal = folder / "journal.jsonl"
    for text in itertools.accumulate(journal.read_bytes().splitlines(keepends=True)[:-1]):
        journal.write_bytes(text)
        yield judge(read_record(folder))


@pytest.mark.parametrize("signal_after", [None, ev.FaultInjected, ev.RevertDone])
@pytest.mark.parametrize("deployed", [True, False])
@pytest.mark.parametrize("name", SCENARIOS)
def test_a_healthy_system_does_not_fail(tmp_path, name, deployed, signal_after):
    """A cancelled CI job gets a signal first, and is then killed."""
    ran = run(tmp_path, name, signal_after, deployed=deployed)
    assert ran.verdict.verdict == ("inconclusive" if signal_after else "pass")
    findings = (finding for verdict in verdicts_of_crashes(ran.folder) for finding in verdict.findings)
    assert [one.sentence for one in findings if one.verdict == "fail"] == []


@pytest.mark.parametrize("signal_after", [None, ev.FaultInjected])
def test_a_rollback_that_had_missed_its_limit_still_fails(tmp_path, signal_after):
    """Neither a signal nor a crash during the teardown hides it."""
    ran = run(tmp_path, "only the rollback waits", signal_after, head=virtual_runs.SCENARIO.replace("5s", "1s"))
    *_, last_crash = verdicts_of_crashes(ran.folder)
    for verdict in (ran.verdict, last_crash):
        assert [one.id for one in verdict.findings if one.verdict == "fail"] == ["verify-one-leader"]
