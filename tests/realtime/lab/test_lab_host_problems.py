"""Tests for host problems during a run: closed pipes, deleted files, missing programs, used ports and odd paths."""

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
from pathlib import Path

from meshkit_chaos.verdict.journal import events as ev
from meshkit_chaos.verdict.journal.files import JOURNAL
from tests.support.lab.lab_runs import (
    JOURNAL_READ_DELAY_S,
    WAIT_TIMEOUT_S,
    LabRun,
    Sandbox,
    assert_passed,
    assert_undone,
    let_pass,
    wait_for,
)


def test_json_goes_to_stdout_and_progress_to_stderr(lab: Sandbox) -> None:
    """With ``--format json``, stdout is one JSON document, progress goes to stderr, and NO_COLOR is honoured."""
    lab.extra = {"NO_COLOR": "1", "TERM": "xterm-256color"}
    run = lab.run("leader-paused", "--format", "json")
    assert_passed(run)
    answer = json.loads(run.printed())
    assert answer["verdict"] == "pass"
    assert "teardown" in run.said()
    assert "\x1b" not in run.said() + run.printed()
    assert not lab.left()


def test_closed_output_pipes_do_not_prevent_rollback(lab: Sandbox) -> None:
    """Everything is still rolled back after the reader closes stdout and stderr."""
    file, out = lab.folder / "chaos-scenarios.yaml", lab.folder / "out"
    process = subprocess.Popen(
        [sys.executable, "-P", "-m", "meshkit_chaos", "run", "leader-paused", "--file", str(file), "--out", str(out)],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        cwd=lab.folder,
        env=lab.variables(),
        start_new_session=True,
    )
    nowhere = lab.folder / "nothing"
    nowhere.touch()
    run = LabRun(lab, process, out, "leader-paused", nowhere, nowhere)
    run.in_phase("baseline")
    assert process.stdout is not None
    assert process.stderr is not None
    process.stdout.close()
    process.stderr.close()
    run.ended()
    wait_for(lambda: not lab.left(), within=WAIT_TIMEOUT_S, what=lambda: f"nothing is left: {lab.left()}")
    assert run.events(ev.TeardownDone)[-1].left == ()
    assert run.record().damage == ()


def test_deleted_journal_aborts_and_rolls_back(lab: Sandbox) -> None:
    """A run whose journal is deleted is rolled back and does not pass."""
    run = lab.run("leader-paused-long")
    run.reached(ev.FaultInjected)
    (run.folder / JOURNAL).unlink()
    assert run.ended() == 2, run.said()
    lab.gone(what="journal deleted")
    assert JOURNAL in run.said()
    code, _, _ = lab.command("judge", str(run.out))
    assert code == 2


def test_deleted_results_directory_aborts_and_rolls_back(lab: Sandbox) -> None:
    """The members are still removed if the whole results directory is deleted during the run."""
    run = lab.run("leader-paused-long")
    run.reached(ev.FaultInjected)
    shutil.rmtree(run.out)
    assert run.ended() == 2, run.said()
    lab.gone(what="results deleted")


def test_watchdog_rolls_back_after_results_are_deleted(lab: Sandbox) -> None:
    """The watchdog has already read the marker and the data directory, so it no longer needs the results."""
    run = lab.run("leader-paused-long")
    run.reached(ev.FaultInjected)
    let_pass(JOURNAL_READ_DELAY_S)
    run.strike(signal.SIGSTOP)
    shutil.rmtree(run.out)
    run.strike()
    run.ended()
    lab.gone(what="results deleted, runner killed")


def test_a_missing_program_is_named(lab: Sandbox) -> None:
    """If the members' program is not installed, nothing starts and the message names the missing program."""
    run = lab.run("leader-paused", "--var", "python=no-such-program")
    assert run.ended() == 2
    assert "no-such-program" in run.said() + run.printed()
    assert not run.folder.exists()
    assert not lab.left()


def test_port_in_use_fails_the_deployment(etcd_lab: Sandbox) -> None:
    """If a member cannot listen and exits, the other members are stopped too and its error output is shown."""
    with socket.create_server(("127.0.0.1", 0)) as taken:
        port = taken.getsockname()[1]
        environment = etcd_lab.folder / "lab.yaml"
        text = environment.read_text()
        old = "--listen-client-urls=http://${member.host}:${member.port.client}"
        environment.write_text(text.replace(old, f"--listen-client-urls=http://127.0.0.1:{port}"))
        run = etcd_lab.run("leader-paused")
        assert run.ended() == 2
    assert "address already in use" in run.said() + run.printed()
    verdict = assert_undone(run)
    assert (verdict.verdict, verdict.environment) == ("not-run", "clean")


def test_unusable_tmpdir_leaves_no_data_behind(lab: Sandbox) -> None:
    """If TMPDIR is a file, the run uses another temporary directory or fails, and leaves no data either way."""
    lab.extra = {"TMPDIR": str(lab.folder / "lab.yaml")}
    run = lab.run("leader-paused")
    code = run.ended()
    assert code in (0, 2), run.said()
    intended = run.events(ev.DeployIntended)
    assert all(not Path(event.data).exists() for event in intended)


def test_running_probe_command_is_killed_with_the_environment(lab: Sandbox) -> None:
    """A probe command that hangs when the runner dies also has the marker, so it is killed with the members."""
    scenarios = lab.folder / "chaos-scenarios.yaml"
    probe = "\n  asked: {probe: {command: [sleep, '60'], every: 1s, timeout: 30s, need: any}}"
    text = scenarios.read_text().replace('good: "== 1"}', f'good: "== 1"}}{probe}', 1)
    stays = "{stay: asked, during: baseline, allowed: 99%}"
    scenarios.write_text(text.replace("objectives: [", f"objectives: [{stays}, "))
    run = lab.run("leader-paused-long", "--allow-commands")
    run.reached(ev.FaultInjected)
    assert any("sleep 60" in seen.words for seen in lab.alive())
    run.strike()
    run.ended()
    lab.gone(what="runner killed while a probe command ran")
    assert_undone(run)


def test_truncated_journal_prevents_a_pass(lab: Sandbox) -> None:
    """A truncated journal cannot be trusted, so the run is rolled back and its record does not evaluate to a pass."""
    run = lab.run("leader-paused-long")
    run.reached(ev.FaultInjected)
    let_pass(JOURNAL_READ_DELAY_S)
    os.truncate(run.folder / JOURNAL, 0)
    run.strike()
    run.ended()
    lab.gone(what="journal emptied, runner killed")
    assert run.verdict().verdict != "pass"
    code, _, _ = lab.command("judge", str(run.out))
    assert code in (2, 3)


def test_results_directory_may_have_any_name(lab: Sandbox) -> None:
    """Spaces, quotes and non-ASCII letters in the results path work for both the runner and the watchdog."""
    run = lab.run("leader-paused-long", out="my 'results' – ünï\ncode")
    run.reached(ev.FaultInjected)
    run.strike()
    run.ended()
    lab.gone(what="odd folder name")
    assert_undone(run)
