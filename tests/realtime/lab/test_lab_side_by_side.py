"""Tests for ``run --jobs`` on real processes: the runs overlap, share no fate, and are all rolled back."""

import json
import os
import signal
import subprocess
from dataclasses import replace

import pytest

from meshkit_chaos.verdict.journal import events as ev
from tests.support.lab.lab_runs import assert_undone, wait_for


def start_two(lab, first, second, *more):
    run = lab.run(first, second, *more, "--jobs=2", "--retries=0", "--format=json")
    runs = run, replace(run, scenario=second)
    for each in runs:
        each.reached(ev.FaultInjected)
    return runs


@pytest.mark.sample(1)
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_a_signal_rolls_back_every_run(lab, number):
    """Both faults are in force at once, and nothing is left of either environment."""
    runs = start_two(lab, "leader-paused-long", "leader-killed-long")
    assert not any(run.events(ev.RevertIntended) for run in runs)
    runs[0].strike(number)
    assert runs[0].ended() == (2 if number == signal.SIGINT else -number)
    lab.gone(what=number.name)
    assert {assert_undone(run).outcome for run in runs} == {"aborted" if number == signal.SIGINT else "crashed"}


def test_a_killed_runner_does_not_affect_its_neighbour(lab):
    """The results are in the order of the file, whichever run ends first."""
    short, long = start_two(lab, "leader-killed", "leader-paused-long")
    os.kill(long.reached(ev.RunStarted).pid, signal.SIGKILL)
    assert short.ended(within=60) == 2
    runs = [(run["scenario"], run["outcome"]) for run in json.loads(short.printed())["runs"]]
    assert runs == [("leader-killed", "completed"), ("leader-paused-long", "crashed")]
    lab.gone(what="the end")


def test_a_ci_job_shares_its_jobs_between_files(lab):
    """One scenario of each file is in progress, and a signal ends both files with their results."""
    scenarios = (lab.folder / "chaos-scenarios.yaml").read_text()
    (lab.folder / "more.yaml").write_text(scenarios.replace("leader-killed-long", "other"))
    (lab.folder / "chaos-project.yaml").write_text("version: 1\nscenarios: [chaos-scenarios.yaml, more.yaml]\njobs: 2\n")
    for words in ("init -q -b main", "add .", "-c user.name=a -c user.email=a@example commit -qm a"):
        subprocess.run(["git", *words.split()], cwd=lab.folder, check=True)
    job = lab.start("ci", "run", "--trusted-branch=main", "--scenarios=leader-killed-long other")
    wait_for(lambda: job.said().count(" inject ") == 2, within=60, what=job.said)
    assert " revert " not in job.said()
    job.strike(signal.SIGTERM)
    assert job.ended() == 2
    verdicts = [json.loads(file.read_text()) for file in lab.folder.glob("chaos-results/*/verdict.json")]
    assert [run["outcome"] for verdict in verdicts for run in verdict["runs"]] == ["aborted", "aborted"]
    lab.gone(what="the end")
