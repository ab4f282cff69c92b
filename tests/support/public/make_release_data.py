"""Stores the data that one release writes in ``releases/COMMIT.tar.xz``: ``python tests/support/public/make_release_data.py
COMMIT``.

The release runs from ``git archive``, in the directory ``ORIGIN``, because its records contain absolute paths. The archive has:

* ``failed`` and ``passed``: the results of two simulated runs, of the commits ``BAD`` and ``GOOD``;
* ``history``: both results, two gate decisions, and an outbox with one ticket, whose copy is in ``ticket.json``;
* ``gate.log.jsonl``: the log of those decisions;
* ``state`` and ``killed``: an environment that was left up, and a run that was killed while its fault was active.
"""

import dataclasses
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import psutil

from tests.support.notify.fake_github import FakeGitHub
from tests.support.notify.threaded_server import serve_in_thread
from tests.support.paths import ROOT
from tests.support.run.virtual_runs import ENVIRONMENT, scenario_file_text, scenario_text

ORIGIN = Path("/tmp/release-data")  # a fixed path, which the tests replace
BAD, GOOD = "bad0" * 10, "900d" * 10
TOKEN = "ghp_hunter2hunter2hunter2"
ROUTES = """
version: 1
project: mesh
channels: [{id: tickets, github: {repository: acme/mesh, token: {file: token}, api: "%s"}}]
routes: [{id: failures, to: [tickets], occasions: [first-failure, changed, recovered]}]
"""
POLICY = '{version: 1, match: commit, %srequirements: [{id: all, scenarios: ["*"]}]}'
SLEEPERS = """
version: 1
name: sleepers
kind: process
members: [a, b, c]
command: [sleep, "600"]
"""
PAUSED = """
version: 1
environment: sleepers.yaml
indicators:
  alive: {probe: {command: ["true"], every: 1s}}
scenarios:
  - id: paused
    title: A member is paused
    steady_state: {for: 3s, indicators: [alive]}
    steps: [{fault: pause, target: {names: [a]}, hold: 60s}]
    objectives: [{recover: alive, within: 10s}]
    rollback: {within: 10s, verify: [alive]}
    timeout: 120s
"""
TOOL = (sys.executable, "-m", "meshkit_chaos")


def tool(words, code=0):
    assert subprocess.run([*TOOL, *words.split()], check=False).returncode == code, words


def store_results(commit):
    Path("lab.yaml").write_text(ENVIRONMENT)
    Path("chaos-gate.yaml").write_text(POLICY % ("" if commit == "debb4f9" else "simulated: accepted, "))  # a later key
    Path("chaos-scenarios.yaml").write_text(
        scenario_file_text(scenario_text(objectives="[{converge: one-leader, within: 500ms}]"))
    )
    Path("fast.yaml").write_text(ENVIRONMENT.replace("1500ms", "100ms").replace("every: 200ms", "every: 100ms"))
    tool(f"run --env fast.yaml --seed 1 --subject branch=fix --subject commit={GOOD} --out passed")
    tool("history import passed --history history")
    tool(f"gate check --subject commit={GOOD} --history history --log gate.log.jsonl")
    tool(f"run --seed 1 --subject branch=main --subject commit={BAD} --out failed", code=1)
    tracker = FakeGitHub(token=TOKEN)
    with serve_in_thread(tracker) as api:
        Path("chaos-notify.yaml").write_text(ROUTES % api)
        Path("token").write_text(TOKEN)
        tool("notify send failed --history history")
    (ticket,) = tracker.issues.values()
    Path("ticket.json").write_text(json.dumps(dataclasses.asdict(ticket)))
    Path("token").unlink()
    Path("chaos-notify.yaml").unlink()
    tool(f"gate check --subject commit={BAD} --history history --log gate.log.jsonl", code=1)


def kill_a_run():
    Path("sleepers.yaml").write_text(SLEEPERS)
    Path("paused.yaml").write_text(PAUSED)
    tool("env up sleepers.yaml")
    words = "run --file paused.yaml --env sleepers --out killed --allow-commands"
    with subprocess.Popen([*TOOL, *words.split()]) as run:
        while not any(b'"pause"' in line for line in read_journal()[1:]):
            assert run.poll() is None
            time.sleep(0.1)
        time.sleep(1)  # lets the fault take effect, and some samples be stored
        # The runner and its watchdog each roll back when the other one dies, so both are stopped first.
        processes = [psutil.Process(run.pid), *psutil.Process(run.pid).children(recursive=True)]
        for process in processes:
            process.suspend()
        for process in processes:
            process.kill()


def read_journal():
    return [line for file in Path("killed").rglob("journal.jsonl") for line in file.read_bytes().splitlines()]


def main(commit):
    ORIGIN.mkdir()
    os.chdir(ORIGIN)
    with tempfile.TemporaryDirectory() as source:
        packed = subprocess.check_output(["git", "archive", commit, "src"], cwd=ROOT)
        subprocess.run(["tar", "-x"], input=packed, cwd=source, check=True)
        os.environ.clear()
        os.environ.update(PATH="/usr/bin:/bin", PYTHONPATH=f"{source}/src", MESHKIT_CHAOS_STATE=str(ORIGIN / "state"))
        os.environ.update(TMPDIR=str(ORIGIN))
        try:
            store_results(commit)
            kill_a_run()
            archive = ROOT / "tests/support/public/releases" / f"{commit}.tar.xz"
            subprocess.run(["tar", "-cJf", archive, "--numeric-owner", "--exclude=*.html", "."], check=True)
        finally:
            subprocess.run([*TOOL, "recover", "sleepers"], check=False)
            subprocess.run([*TOOL, "env", "down", "sleepers"], check=False)
            shutil.rmtree(ORIGIN)


if __name__ == "__main__":
    main(sys.argv[1])
