"""Earlier releases had other formats, and worded everything differently. Their data must mean the same to this version."""

import json
from pathlib import Path

import pytest

from tests.support.notify.fake_github import FakeGitHub, Issue
from tests.support.notify.threaded_server import serve_in_thread
from tests.support.public.make_release_data import BAD, GOOD, POLICY, ROUTES, TOKEN
from tests.support.run.in_process_cli import command

pytestmark = pytest.mark.usefixtures("released")


HISTORY = ("--history", "history")
JSON = ("--format", "json")


def list_notification_occasions():
    return [message["occasion"] for message in command("notify", "status", "--all", *HISTORY, *JSON).data]


@pytest.mark.parametrize(("results", "verdict", "code"), [("passed", "pass", 0), ("failed", "fail", 1)])
def test_results_keep_their_verdict(results, verdict, code):
    """The journals are evaluated as the release evaluated them, and still give a report."""
    judged = command("judge", results, *JSON)
    assert ([scenario["verdict"] for scenario in judged.data["scenarios"]], judged.code) == ([verdict], code)
    assert command("report", results).code == code
    assert Path(results, "report.html").is_file()


def test_the_history_verifies():
    """Nothing is reported as damaged, or as evaluated differently, before or after a rebuild."""
    for _ in range(2):
        verified = command("history", "verify", *HISTORY, *JSON)
        assert (verified.code, verified.data["changed"]) == (0, []), verified
        assert len(command("history", "list", *HISTORY, *JSON).data) == 2
        assert command("history", "rebuild", *HISTORY).code == 0


def test_the_history_belongs_to_the_project_that_the_operator_names(monkeypatch):
    """Results without a project stay with the first project after another one has joined."""
    assert command("history", "project", "alpha", *HISTORY).code == 0
    monkeypatch.setenv("MESHKIT_CHAOS_PROJECT", "beta")
    assert command("history", "import", "passed", *HISTORY).code == 0
    assert len(command("history", "list", *HISTORY, *JSON).data) == 1
    monkeypatch.setenv("MESHKIT_CHAOS_PROJECT", "alpha")
    assert len(command("history", "list", *HISTORY, *JSON).data) == 2


def test_the_gate_log_verifies_and_continues():
    """The stored failure still closes the gate, and the new decision extends the release's hash chain."""
    Path("chaos-gate.yaml").write_text(POLICY % "simulated: accepted, ")
    log = ("--log", "gate.log.jsonl")
    before = Path("gate.log.jsonl").read_text()
    assert command("gate", "check", "--subject", f"commit={BAD}", *HISTORY, *log).code == 1
    shown = command("gate", "log", *log)
    assert shown.code == 0, shown
    assert GOOD[:7] in shown.out
    assert Path("gate.log.jsonl").read_text().removeprefix(before).count("\n") == 1


def test_an_upgrade_repeats_no_message_and_opens_no_second_ticket():
    """A further failure continues the old thread. Without the old history, the ticket is found by its marker."""
    ticket = Issue(**json.loads(Path("ticket.json").read_text()))
    tracker = FakeGitHub(token=TOKEN, issues={ticket.number: ticket})
    with serve_in_thread(tracker) as api:
        Path("chaos-notify.yaml").write_text(ROUTES % api)
        Path("token").write_text(TOKEN)
        assert command("notify", "send", "failed", *HISTORY).code == 0
        assert list_notification_occasions() == ["first-failure"]
        assert command("run", "--subject", "branch=main", "--seed", "1", "--out", "second").code == 1
        assert command("notify", "send", "second", *HISTORY).code == 0
        assert list_notification_occasions() == ["first-failure", "still-failing"]
        assert command("notify", "send", "second", "--history", "new-history").code == 0
    assert len(tracker.issues) == 1
    assert tracker.wrong == []


def test_the_undo_records_of_a_killed_run_are_read():
    """The fault that the killed run left active is known, and its environment can be removed."""
    judged = command("judge", "killed")
    assert (judged.code, "pause (fault-1) on a" in judged.out) == (3, True)
    (status,) = command("env", "status", "sleepers", *JSON).data
    assert (status["needs_recover"], list(status["members"])) == (True, ["a", "b", "c"])
    assert command("env", "down", "sleepers").code == 0
    assert not Path("state/environments/sleepers").exists()
