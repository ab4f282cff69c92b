"""Tests for persistent environments: leases, quarantine and recovery. The members are minimal real processes."""

import json
import os
import shutil
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from meshkit_chaos.environments.commands import processes
from meshkit_chaos.environments.registry import environment_folder
from meshkit_chaos.environments.state import (
    OPEN_RUN,
    STATE,
    OpenRun,
    Quarantine,
    clear_open_run,
    load_open_run,
    load_quarantine,
    load_state,
    save_open_run,
    save_quarantine,
    take_lease,
)
from meshkit_chaos.run.rollback.after_crash import read_events, touched_nothing
from meshkit_chaos.verdict.journal import events as ev
from tests.support.run.in_process_cli import CommandOutcome, command, write_scenario_files
from tests.support.run.listening_lab import LISTENERS, kill_one_scenario

LAB = "listeners"


@pytest.fixture
def docs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """Start a persistent environment of listeners, yield its scenario file, and always stop it afterwards."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    monkeypatch.chdir(tmp_path)
    file = write_scenario_files(tmp_path / "docs", kill_one_scenario(), environment=LISTENERS)
    up = command("env", "up", file.parent / "lab.yaml")
    assert up.code == 0, up
    marker = read_process_marker(environment_folder(LAB))
    yield file
    command("env", "down", LAB)
    assert processes.kill_all(marker, within_s=2) == ()


def read_process_marker(folder: Path) -> str:
    state = load_state(folder)
    assert state is not None
    return state.marker


def find_member_pids() -> set[int]:
    return {process.pid for process in processes.find_marked(read_process_marker(environment_folder(LAB)))}


def run_on_lab(docs: Path, name: str, *more: object) -> CommandOutcome:
    return command("run", "--file", docs, "--env", LAB, "--out", docs.parent / name, *more)


def test_run_restores_persistent_environment(docs: Path) -> None:
    """After a run, the fault is reverted, the other members are untouched and the environment is ready for the next run."""
    before = find_member_pids()
    ended = run_on_lab(docs, "first")
    assert ended.code == 0, ended
    after = find_member_pids()
    assert len(after) == 3
    assert len(before & after) == 2
    document = json.loads((docs.parent / "first" / "verdict.json").read_bytes())
    assert document["environment"] == "clean"
    assert not (environment_folder(LAB) / OPEN_RUN).exists()
    assert "node-1 up, node-2 up, node-3 up" in command("env", "status").out


def test_trap_20_two_runs_on_one_environment(docs: Path) -> None:
    """While one run holds the environment, a second one exits with code 2 before it starts, and suggests --wait."""
    held = take_lease(environment_folder(LAB), holder="run 01J of jo")
    try:
        ended = run_on_lab(docs, "second")
        assert ended.code == 2
        assert "is in use by run 01J of jo" in ended.err
        assert "--wait" in ended.err
        assert not (docs.parent / "second").exists()
        assert command("env", "down", LAB).code == 2
        assert run_on_lab(docs, "second", "--wait", "300ms").code == 2
    finally:
        os.close(held)


def test_trap_20_the_second_run_can_wait(docs: Path) -> None:
    """With ``--wait``, the second run starts as soon as the first releases the lease."""
    held = take_lease(environment_folder(LAB), holder="another run")
    letting_go = threading.Timer(0.3, os.close, (held,))
    letting_go.start()
    ended = run_on_lab(docs, "second", "--wait", "20s")
    letting_go.join()
    assert ended.code == 0, ended


def test_trap_03_next_run_rejects_dirty_environment(docs: Path) -> None:
    """A run on a dirty environment exits with code 3 before it starts, names the differences and suggests ``recover``."""
    save_quarantine(environment_folder(LAB), Quarantine(run=str(docs.parent / "gone"), differences=("node-2 is down",)))
    for _ in range(2):
        ended = run_on_lab(docs, "next")
        assert ended.code == 3, ended
        assert "node-2 is down" in ended.err
        assert f"meshkit-chaos recover {LAB}" in ended.err
        assert not (docs.parent / "next").exists()
    status = command("env", "status", "--format", "json")
    assert status.code == 3
    assert status.data[0]["dirty"] == ["node-2 is down"]
    assert command("doctor").code == 2


def test_doctor_distinguishes_active_run_from_crashed_one(docs: Path) -> None:
    """An open run with a lease holder is active and no problem. One without a holder has crashed."""
    (environment_folder(LAB) / OPEN_RUN).write_text(str(docs.parent / "somewhere"), encoding="utf-8")
    held = take_lease(environment_folder(LAB), holder="a run")
    at_work = command("doctor")
    assert (at_work.code, "a run is using it" in at_work.out) == (0, True)
    os.close(held)
    crashed = command("doctor")
    assert (crashed.code, "a run on it crashed" in crashed.out) == (2, True)


def test_recover_undoes_what_a_crashed_run_left(docs: Path) -> None:
    """After a crash between injection and revert, ``recover`` reverts the fault and clears the open run."""
    assert run_on_lab(docs, "crashed").code == 0
    folder = docs.parent / "crashed" / "runs" / "one-killed" / "001"
    lines = (folder / "journal.jsonl").read_bytes().splitlines(keepends=True)
    cut = next(number for number, line in enumerate(lines) if b'"fault.injected"' in line)
    (folder / "journal.jsonl").write_bytes(b"".join(lines[: cut + 1]) + b'{"seq":')
    (environment_folder(LAB) / OPEN_RUN).write_text(str(folder), encoding="utf-8")
    for process in processes.find_marked(read_process_marker(environment_folder(LAB))):
        if process.member == "node-2":
            processes.signal_process(process, 9)
    assert run_on_lab(docs, "next").code == 3
    undone = command("recover", LAB, "--format", "json")
    assert undone.code == 0, undone
    assert len(find_member_pids()) == 3
    assert not (environment_folder(LAB) / OPEN_RUN).exists()
    judged = command("judge", docs.parent / "crashed", "--format", "json")
    assert judged.code == 2
    assert judged.data["runs"][0]["outcome"] == "crashed"
    assert command("recover", LAB).code == 0


def test_runner_that_died_before_acting_blocks_no_run(docs: Path) -> None:
    """A runner touched nothing if it died after creating its directory, during its first line or before its watchdog."""
    assert run_on_lab(docs, "whole").code == 0
    folder = docs.parent / "whole" / "runs" / "one-killed" / "001"
    first = (folder / "journal.jsonl").read_bytes().splitlines(keepends=True)[0]
    died = docs.parent / "died"
    assert not touched_nothing(died), "results that were deleted tell nothing"
    died.mkdir()
    assert touched_nothing(died)
    for written in (first[:100], first):
        (died / "journal.jsonl").write_bytes(written)
        assert touched_nothing(died)
    save_open_run(environment_folder(LAB), OpenRun(run=str(died), id="it"))
    assert run_on_lab(docs, "next").code == 0


def test_watchdog_starts_although_runner_already_died(tmp_path: Path) -> None:
    """A watchdog whose readiness pipe is closed still checks for something to roll back, and prints nothing."""
    reads, writes = os.pipe()
    os.close(reads)
    words = [sys.executable, "-m", "meshkit_chaos.run.rollback.watchdog", str(tmp_path), str(2**22), "1", "--"]
    with os.fdopen(writes, "wb") as out:
        done = subprocess.run(words, stdin=subprocess.DEVNULL, stdout=out, stderr=subprocess.PIPE, text=True, check=False)
    assert (done.returncode, done.stderr) == (3, ""), "nothing was begun there"


def test_recover_says_what_is_still_wrong(docs: Path) -> None:
    """If the system cannot be restored, ``recover`` exits with code 3, names the difference and keeps the quarantine."""
    assert run_on_lab(docs, "crashed").code == 0
    folder = docs.parent / "crashed" / "runs" / "one-killed" / "001"
    lines = (folder / "journal.jsonl").read_bytes().splitlines(keepends=True)
    cut = next(number for number, line in enumerate(lines) if b'"revert.done"' in line)
    (folder / "journal.jsonl").write_bytes(b"".join(lines[: cut + 1]))
    (environment_folder(LAB) / OPEN_RUN).write_text(str(folder), encoding="utf-8")
    for process in processes.find_marked(read_process_marker(environment_folder(LAB))):
        if process.member == "node-3":
            processes.signal_process(process, 9)
    with occupy_member_port("node-3"):
        undone = command("recover", LAB)
    assert (undone.code, "node-3 is down" in undone.out) == (3, True), undone
    why = load_quarantine(environment_folder(LAB))
    assert why is not None
    assert why.differences[0] == "node-3 is down"
    assert run_on_lab(docs, "next").code == 3


@contextmanager
def occupy_member_port(member: str) -> Iterator[None]:
    """Occupy a member's port, so that the member cannot be restarted."""
    state = load_state(environment_folder(LAB))
    assert state is not None
    port = next(int(spec.argv[-1]) for spec in state.members if spec.name == member)
    with socket.socket() as taken:
        until = time.monotonic() + 10
        while taken.getsockname()[1] != port:
            with suppress(OSError):  # the member's process has not exited yet
                taken.bind(("127.0.0.1", port))
            assert time.monotonic() < until
        yield


def simulate_crashed_run(docs: Path) -> Path:
    """Put the results and the environment in the state of a crash while node-2 was down, and return the results directory."""
    assert run_on_lab(docs, "crashed").code == 0
    folder = docs.parent / "crashed" / "runs" / "one-killed" / "001"
    lines = (folder / "journal.jsonl").read_bytes().splitlines(keepends=True)
    cut = next(number for number, line in enumerate(lines) if b'"fault.injected"' in line)
    (folder / "journal.jsonl").write_bytes(b"".join(lines[: cut + 1]))
    started = read_events(folder).started
    assert started is not None
    save_open_run(environment_folder(LAB), OpenRun(run=str(folder), id=started.run))
    for process in processes.find_marked(read_process_marker(environment_folder(LAB))):
        if process.member == "node-2":
            processes.signal_process(process, 9)
    return docs.parent / "crashed"


def test_moved_results_can_still_be_recovered(docs: Path) -> None:
    """`recover ID` reports the missing record and what to do. Recovering the new directory then restores the environment."""
    moved = simulate_crashed_run(docs).rename(docs.parent / "moved")
    by_id = command("recover", LAB)
    assert by_id.code == 3, by_id
    assert "node-2 is down" in by_id.out
    assert "if the results were moved, run `meshkit-chaos recover` on their new directory" in by_id.out
    assert command("run", "--file", docs, "--env", LAB, "--out", docs.parent / "next").code == 3
    undone = command("recover", moved)
    assert (undone.code, "rolled back; the environment is clean" in undone.out) == (0, True), undone
    assert len(find_member_pids()) == 3
    assert load_open_run(environment_folder(LAB)) is None
    assert run_on_lab(docs, "next").code == 0


def test_members_that_cannot_be_restarted_are_named(docs: Path) -> None:
    """Local processes cannot be started without the state, so recover lists what is down and which processes to end."""
    crashed = simulate_crashed_run(docs)
    shutil.rmtree(environment_folder(LAB))
    recovery = command("recover", crashed)
    assert (recovery.code, "(node-2)" in recovery.out, "node-3: pid" in recovery.out) == (3, True, True), recovery
    assert "env up" in recovery.out


def test_quarantine_is_lifted_using_moved_results(docs: Path) -> None:
    """A run that ended dirty is identified by its id, wherever its results are now."""
    simulate_crashed_run(docs)
    left = load_open_run(environment_folder(LAB))
    assert left is not None
    save_quarantine(environment_folder(LAB), Quarantine(run=left.run, id=left.id, differences=("node-2 is down",)))
    clear_open_run(environment_folder(LAB))
    moved = (docs.parent / "crashed").rename(docs.parent / "moved")
    assert command("recover", moved).code == 0
    assert load_quarantine(environment_folder(LAB)) is None


def test_different_run_at_same_path_is_not_rolled_back(docs: Path) -> None:
    """Runs are matched by id, so another record at the same path does not determine what to revert."""
    out = simulate_crashed_run(docs)
    left = load_open_run(environment_folder(LAB))
    assert left is not None
    save_open_run(environment_folder(LAB), OpenRun(run=left.run, id="0" * 26))
    assert command("recover", out).code == 0
    assert len(find_member_pids()) == 2
    assert load_open_run(environment_folder(LAB)) is not None
    by_id = command("recover", LAB)
    assert (by_id.code, "if the results were moved" in by_id.out) == (3, True), by_id


def test_an_environment_that_is_up_is_not_started_again(docs: Path) -> None:
    """``env up`` is rejected for an environment that is already up, and leaves it alone."""
    before = find_member_pids()
    ended = command("env", "up", docs.parent / "lab.yaml")
    assert ended.code == 2
    assert "already up" in ended.err
    assert find_member_pids() == before


def test_down_leaves_nothing(docs: Path) -> None:
    """``env down`` removes all processes, data and state, and a second call is a usage error."""
    state = load_state(environment_folder(LAB))
    assert state is not None
    assert command("env", "down", LAB).code == 0
    assert processes.find_marked(state.marker) == ()
    assert not Path(state.data).exists()
    assert not environment_folder(LAB).exists()
    assert command("env", "down", LAB).code == 4


def test_an_out_folder_that_cannot_be_written_blocks_nothing(docs: Path) -> None:
    """If the record cannot be created, nothing is touched and the environment stays usable."""
    (docs.parent / "file").touch()
    before = find_member_pids()
    ended = command("run", "--file", docs, "--env", LAB, "--out", docs.parent / "file" / "results")
    assert ended.code == 2, ended
    assert find_member_pids() == before
    assert not (environment_folder(LAB) / OPEN_RUN).exists()
    assert run_on_lab(docs, "next").code == 0


def corrupt_journal_line(journal: Path, kind: str) -> None:
    """Corrupt the first journal line of this kind, which makes it and all later lines unreadable."""
    lines = journal.read_bytes().splitlines(keepends=True)
    at = next(number for number, line in enumerate(lines) if f'"{kind}"'.encode() in line)
    journal.write_bytes(b"".join([*lines[:at], b"\0" * 40 + b"\n", *lines[at + 1 :]]))


def test_a_damaged_record_is_no_evidence_that_nothing_was_injected(docs: Path) -> None:
    """If the fault's lines are unreadable, ``recover`` checks the members, and one that is down keeps the environment dirty."""
    assert run_on_lab(docs, "crashed").code == 0
    folder = docs.parent / "crashed" / "runs" / "one-killed" / "001"
    corrupt_journal_line(folder / "journal.jsonl", "fingerprint.taken")
    (environment_folder(LAB) / OPEN_RUN).write_text(str(folder), encoding="utf-8")
    (lost,) = (one for one in processes.find_marked(read_process_marker(environment_folder(LAB))) if one.member == "node-2")
    processes.signal_process(lost, 9)
    for _ in range(2):
        ended = command("recover", LAB)
        assert ended.code == 3, ended
        assert "node-2 is down" in ended.out
        assert run_on_lab(docs, "next").code == 3


def test_damaged_record_is_recovered_if_all_members_are_up(docs: Path) -> None:
    """If all members are up, nothing more can be determined, so the next run is allowed."""
    assert run_on_lab(docs, "crashed").code == 0
    folder = docs.parent / "crashed" / "runs" / "one-killed" / "001"
    corrupt_journal_line(folder / "journal.jsonl", "fingerprint.taken")
    (environment_folder(LAB) / OPEN_RUN).write_text(str(folder), encoding="utf-8")
    ended = command("recover", LAB)
    assert ended.code == 0, ended
    assert run_on_lab(docs, "next").code == 0


def test_recover_leaves_a_starting_run_alone(docs: Path) -> None:
    """Between marking a run as open and its first journal line, the lease shows that the run is alive."""
    folder = environment_folder(LAB)
    held = take_lease(folder, holder="a run that is beginning")
    try:
        (folder / OPEN_RUN).write_text(str(docs.parent / "beginning" / "runs" / "one-killed" / "001"), encoding="utf-8")
        ended = command("recover", LAB)
        assert ended.code == 3, ended
        assert "the run is still in progress" in ended.out
        assert (folder / OPEN_RUN).exists()
    finally:
        os.close(held)
        (folder / OPEN_RUN).unlink()


def test_environment_stopped_during_wait_is_reported(docs: Path) -> None:
    """A run reloads the environment after it gets the lease, because the environment may be gone by then."""
    folder = environment_folder(LAB)
    held = take_lease(folder, holder="`env down`")

    def down() -> None:
        (folder / STATE).rename(docs.parent / STATE)
        os.close(held)

    going = threading.Timer(0.3, down)
    going.start()
    ended = run_on_lab(docs, "late", "--wait", "20s")
    going.join()
    (docs.parent / STATE).rename(folder / STATE)
    assert ended.code == 2, ended
    assert "is not up" in ended.err


FRAGILE_SERVER_SCRIPT = """import http.server, sys, threading, time
class Asked(http.server.BaseHTTPRequestHandler):
    status = 200
    def do_GET(self):
        self.send_response(Asked.status)
        self.end_headers()
    def log_message(self, *about):
        pass
def work():
    while True:
        try:
            open("/dev/null").close()
        except OSError:
            Asked.status = 503
        time.sleep(0.05)
threading.Thread(target=work, daemon=True).start()
http.server.ThreadingHTTPServer((sys.argv[1], int(sys.argv[2])), Asked).serve_forever()
"""
DESCRIPTOR_SCENARIO = """
version: 1
indicators:
  answers:
    probe: {http: {url: "http://${member.host}:${member.port.web}/"}, every: 100ms, need: any}
scenarios:
  - id: harmed
    title: Somebody goes on answering
    steady_state: {for: 500ms, indicators: [answers]}
    rollback: {within: 1s}
    steps: [{fault: descriptors, target: {names: [node-1]}, with: {left: 0}, hold: 500ms}]
    objectives: [{stay: answers, during: hold}]
"""


def test_member_that_stays_unready_is_restarted(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A member that runs but was damaged by the fault is restarted, after which the environment is usable again."""
    monkeypatch.setenv("MESHKIT_CHAOS_STATE", str(tmp_path / "state"))
    url = "http://${member.host}:${member.port.web}/"
    lab = f"""
version: 1
name: harmed
kind: process
members: {{count: 2, name: "node-${{index}}"}}
ports: [web]
command: [python3, "${{environment.dir}}/server.py", "${{member.host}}", "${{member.port.web}}"]
ready: {{http: {{url: "{url}"}}, within: 4s}}
"""
    file = write_scenario_files(tmp_path / "docs", DESCRIPTOR_SCENARIO, environment=lab)
    (file.parent / "server.py").write_text(FRAGILE_SERVER_SCRIPT, encoding="utf-8")
    assert command("env", "up", file.parent / "lab.yaml").code == 0
    try:
        ended = command("run", "--file", file, "--env", "harmed", "--out", tmp_path / "out")
        assert (ended.code, "node-1 is up but not ready" in ended.err) == (3, True), ended
        assert command("recover", "harmed", "--wait", "1m").code == 0
        assert "DIRTY" not in command("env", "status", "harmed").out
        facts = read_events(tmp_path / "out" / "runs" / "harmed" / "001")
        harmed = facts.first(ev.FingerprintTaken)[1].members["node-1"].identity
        assert not Path(f"/proc/{harmed.partition('@')[0]}/cwd").exists(), "the watchdog or `recover` has replaced the process"
    finally:
        assert command("env", "down", "harmed").code == 0
