"""Tests for ``run --jobs`` on real etcd: the runs overlap, share no fate, and are all rolled back."""

import json
import os
import signal
from dataclasses import replace

import pytest
from lab_runs import assert_undone

from meshkit_chaos.verdict.journal import events as ev

pytestmark = pytest.mark.slow


def start_two(corner, first, second, *more):
    run = corner.run(first, second, *more, "--jobs=2", "--retries=0", "--format=json")
    runs = run, replace(run, scenario=second)
    for each in runs:
        each.reached(ev.FaultInjected)
    return runs


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL])
def test_a_signal_rolls_back_every_run(corner, number):
    """Both faults are in force at once, and nothing is left of either environment."""
    runs = start_two(corner, "leader-paused-long", "leader-killed-long")
    assert not any(run.events(ev.RevertIntended) for run in runs)
    runs[0].strike(number)
    assert runs[0].ended() == (2 if number == signal.SIGINT else -number)
    corner.gone(what=number.name)
    assert {assert_undone(run).outcome for run in runs} == {"aborted" if number == signal.SIGINT else "crashed"}


def test_a_killed_runner_does_not_affect_its_neighbour(corner):
    """The results are in the order of the file, whichever run ends first."""
    short, long = start_two(corner, "leader-killed", "leader-paused-long")
    os.kill(long.reached(ev.RunStarted).pid, signal.SIGKILL)
    assert short.ended(within=60) == 2
    runs = [(run["scenario"], run["outcome"]) for run in json.loads(short.printed())["runs"]]
    assert runs == [("leader-killed", "completed"), ("leader-paused-long", "crashed")]
    corner.gone(what="the end")
