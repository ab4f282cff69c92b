"""Tests for runs that only observe real etcd: scenarios without faults, and control runs."""

from __future__ import annotations

import pytest
from lab_runs import Corner, assert_passed

from meshkit_chaos.campaign.result_loader import read_results
from meshkit_chaos.journal import events as ev

pytestmark = pytest.mark.slow
_QUIET = """  - id: by-itself
    title: The mesh keeps its leader when nobody touches it
    steps: [{wait: WAIT}]
    objectives: [{stay: one-leader, during: hold}]
"""


def add_quiet(corner: Corner, wait: str) -> None:
    """Add a scenario that only waits to the sandbox's scenario file."""
    file = corner.folder / "chaos-scenarios.yaml"
    file.write_text(file.read_text(encoding="utf-8") + _QUIET.replace("WAIT", wait), encoding="utf-8")


def test_real_members_are_watched_and_left_alone(corner: Corner) -> None:
    """No action runs, the pass reports how long the mesh was observed, and nothing is left afterwards."""
    add_quiet(corner, "3s")
    run = corner.run("by-itself")
    assert_passed(run)
    assert not run.events(ev.FaultIntended)
    assert "the system was observed without faults for" in run.printed()
    assert not corner.left()


def test_the_control_of_a_real_run_kills_nobody(corner: Corner) -> None:
    """A control run without the fault accompanies the real run. It keeps all members and does not affect the verdict."""
    run = corner.run("leader-killed", "--control")
    assert_passed(run)
    verdict = read_results(corner.folder / "out").verdict
    (control,) = verdict.controls
    assert control.control
    assert control.outcome == "completed"
    assert not [one for one in control.findings if one.id.startswith("member-died")]
    assert len(verdict.runs) == 1
    assert not corner.left()


def test_a_runner_that_dies_while_it_only_watches_leaves_nothing(corner: Corner) -> None:
    """The watchdog removes the members that were deployed for the run."""
    add_quiet(corner, "30s")
    run = corner.run("by-itself")
    run.in_phase("hold")
    run.strike()
    run.ended()
    corner.gone(what="runner killed while it watched")
    assert run.verdict().verdict == "inconclusive"
